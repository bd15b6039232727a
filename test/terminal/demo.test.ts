/** `keelson demo` as a user runs it: without a terminal, and in one. */
import { expect, test } from "bun:test";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { GrpcClient } from "../../src/client/grpc-client";
import { suggestions } from "../../src/command/demo/display";
import { readObject } from "../../src/values/kubernetes/object";
import { repositoryDir } from "../tools/install";
import { freePorts, scratchDir, startKeelson } from "../tools/server";
import { Terminal } from "../tools/terminal";
import { until, untilAnswered } from "../tools/until";
import { programFolder, shell } from "./programs";

interface DemoEvent {
  readonly event: string;
  readonly member?: string;
  readonly message?: string;
  readonly problem?: string;
  readonly endpoints?: string;
  readonly backupDirectory?: string;
  readonly members?: readonly { name: string; url: string; pid: number; leader: boolean }[];
}

const executable = join(programFolder(), "keelson");

function startDemo(program: readonly string[], flags: readonly string[], variables = {}) {
  const temporary = scratchDir("demo");
  const child = Bun.spawn([...program, "demo", "-w", "json", ...flags], {
    cwd: temporary,
    env: { PATH: process.env["PATH"], TMPDIR: temporary, ...variables },
    stdin: "pipe",
  });
  const events: DemoEvent[] = [];
  void (async () => {
    let rest = "";
    for await (const text of child.stdout.pipeThrough(new TextDecoderStream())) {
      const lines = (rest + text).split("\n");
      rest = lines.pop()!;
      events.push(...lines.map((line) => JSON.parse(line) as DemoEvent));
    }
  })();
  return {
    child,
    leftovers: () => readdirSync(temporary).filter((name) => name.startsWith("keelson-demo-")),
    /** Removes and returns the oldest event of this kind. */
    async next(kind: string): Promise<DemoEvent> {
      const position = () => events.findIndex(({ event }) => event === kind);
      await until(`the demo reports "${kind}"`, () => position() >= 0, 120_000);
      return events.splice(position(), 1)[0]!;
    },
    /** Removes all events of this kind. */
    forget: (kind: string) =>
      void events.splice(0, Infinity, ...events.filter(({ event }) => event !== kind)),
    async type(line: string): Promise<void> {
      await child.stdin.write(`${line}\n`);
      await child.stdin.flush();
    },
    [Symbol.dispose]: () => child.kill("SIGKILL"),
  };
}

/** An orphan that was killed stays a zombie if the container's first process does not reap it. */
function isAlive(pid: number): boolean {
  try {
    return !/\) Z /.test(readFileSync(`/proc/${pid}/stat`, "utf8"));
  } catch {
    return false;
  }
}

test("the demo has data, load and backups, survives failovers, and leaves another server alone", async () => {
  const other = await startKeelson({ executable });
  try {
    const variables = { ETCD_CLIENT_CERT_AUTH: "x", KEELSON_JOIN: other.url, KEELSON_ENDPOINTS: other.url };
    const [free] = await freePorts(1);
    using demo = startDemo([executable], [`--ports=${new URL(other.url).port},${free}`], variables);
    const { members = [], endpoints = "", backupDirectory } = await demo.next("ready");
    expect(members.map(({ url }) => url)).not.toContain(other.url);
    expect(members[1]!.url).toBe(`http://127.0.0.1:${free}`);
    const client = new GrpcClient({ endpoints: members.map(({ url }) => url), waitsForServer: true });
    const under = (prefix: string) =>
      client.call("range", { key: Buffer.from(`${prefix}/`), rangeEnd: Buffer.from(`${prefix}0`) });
    const loadContinues = async () => {
      const { revision } = (await under("config")).header!;
      await untilAnswered(
        "the load writes",
        async () => (await under("config")).header!.revision > revision + 1n,
      );
    };

    const decoded = await Promise.all((await under("/registry")).kvs.map(({ value }) => readObject(value)));
    expect(new Set(decoded.map((one) => (typeof one === "string" ? one : one.object["kind"])))).toEqual(
      new Set(["ConfigMap", "Deployment", "Event", "Lease", "Namespace", "Node", "Pod", "Service"]),
    );
    expect((await under("config")).kvs.some(({ version }) => version > 1n)).toBe(true);
    expect((await under("services")).kvs.map(({ lease }) => lease !== 0n)).toEqual([true, true, true]);
    await loadContinues();
    const { revision } = (await under("config")).header!;

    const deletions = (await shell("keelson undelete", { KEELSON_ENDPOINTS: endpoints })).out;
    expect(deletions).toContain("--namespace billing");
    expect(deletions).not.toContain("/registry/pods/");

    for (const line of suggestions) {
      const { code, error } = await shell(line, {
        KEELSON_ENDPOINTS: endpoints,
      });
      // On a busy machine, the status may be "Slow", which has its own exit code.
      if (line !== "keelson status" || error !== "") expect({ line, code, error }).toMatchObject({ code: 0 });
    }

    const restored = await under("/registry/deployments/billing");
    expect(restored.kvs).toHaveLength(2);

    const managed = await shell("keelson managed status -w json", { KEELSON_ENDPOINTS: endpoints });
    expect(JSON.parse(managed.out)).toMatchObject({ managed: true, size: 3 });

    const programs = async () =>
      (await shell("keelson top --list clients", { KEELSON_ENDPOINTS: endpoints })).out;
    await until("top shows the simulated programs", async () =>
      /(?=.*kubelet).*kube-controller/s.test(await programs()),
    );

    // There may have been an election since the start.
    await demo.type("status");
    const leader = (await demo.next("status")).members!.find((member) => member.leader)!;
    demo.forget("leader");
    await demo.type("kill");
    expect(await demo.next("stopped")).toMatchObject({ member: leader.name });
    expect((await demo.next("leader")).member).not.toBe(leader.name);
    await loadContinues();
    await demo.type(`stop ${leader.name}\nstart m9\nstart`);
    expect((await demo.next("notice")).message).toBe(`${leader.name} is already stopped.`);
    expect((await demo.next("notice")).message).toStartWith('Unknown member "m9"');
    const restarted = await demo.next("started");
    expect(restarted.member).toBe(leader.name);

    const restore = `keelson snapshot restore ${backupDirectory} --to-revision ${revision} --data-dir restored`;
    await until("the log archive covers the load", async () => (await shell(restore)).code === 0, 120_000);
    const enable = "keelson ctl user add root:secret; keelson ctl auth enable";
    expect(await shell(enable, { KEELSON_ENDPOINTS: endpoints })).toMatchObject({ code: 0 });
    expect((await demo.next("notice")).message).toContain("authentication is enabled");
    client.close();

    demo.child.kill("SIGTERM");
    expect(await demo.child.exited).toBe(0);
    expect([restarted.members!.filter(({ pid }) => isAlive(pid)), demo.leftovers()]).toEqual([[], []]);
    const untouched = await shell(`keelson ctl --endpoints ${other.url} get '' --prefix -w json`);
    expect(JSON.parse(untouched.out)).toMatchObject({ header: { revision: 1 } });
  } finally {
    await other.kill();
  }
});

test("the demo survives closed input, reports a crash, and leaves no member running when killed", async () => {
  using demo = startDemo([executable], ["--ports=0", "--no-load"]);
  await demo.child.stdin.end();
  const { members = [] } = await demo.next("ready");
  process.kill(members[2]!.pid, "SIGKILL");
  expect(await demo.next("stopped")).toMatchObject({ member: "m3", problem: "SIGKILL" });
  demo.child.kill("SIGKILL");
  await until("the members have exited", () => !members.some(({ pid }) => isAlive(pid)));
});

test("a signal during startup cleans up", async () => {
  using demo = startDemo([executable], ["--ports=0"]);
  await demo.next("starting");
  demo.child.kill("SIGINT");
  expect([await demo.child.exited, demo.leftovers()]).toEqual([0, []]);
});

test("the demo runs from source in any directory, and SIGHUP cleans up", async () => {
  using demo = startDemo(["node", join(repositoryDir, "bin/keelson.js")], ["--ports=0", "--no-load"]);
  const { members = [] } = await demo.next("ready");
  expect(await (await fetch(`${members[0]!.url}/ui/keys`)).text()).toContain("config/");
  demo.child.kill("SIGHUP");
  expect(await demo.child.exited).toBe(0);
  expect([members.filter(({ pid }) => isAlive(pid)), demo.leftovers()]).toEqual([[], []]);
});

test("in a terminal, the demo keeps running as a background job, and Ctrl+C cleans up", async () => {
  using terminal = new Terminal(100, { TMPDIR: scratchDir("demo") });
  terminal.press(`${executable} demo --ports 0 --no-load &`, "Enter");
  const [, directory = ""] = /Directory +(\S+)/.exec(await terminal.shows(/Press Ctrl\+C/))!;
  terminal.press("jobs", "Enter");
  await terminal.shows(/Running .* demo/);
  terminal.press("fg", "Enter");
  await terminal.shows(/--no-load$/);
  terminal.press("stop m1 m2", "Enter");
  await terminal.shows(/The console is available at http.*\nNo quorum \(1 of 3 members running\)/);
  terminal.press("C-c");
  await terminal.shows(/Stopped the members and deleted/);
  expect(existsSync(directory)).toBe(false);
});
