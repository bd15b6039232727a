/** What systemd, init scripts, terminals and full log disks do to the process. */
import { afterEach, expect, test } from "bun:test";
import { type ChildProcess, spawn, spawnSync } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, openSync, readFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { SmallDisk } from "../faults/disks";
import { DatagramReceiver } from "../tools/datagrams";
import { freePorts, keelsonCommand, scratchDir, startKeelson } from "../tools/server";
import { untilAnswered } from "../tools/until";

const running = new Set<ChildProcess>();
afterEach(() => {
  for (const child of running) child.kill("SIGKILL");
  running.clear();
});

interface Started {
  readonly child: ChildProcess;
  readonly url: string;
  readonly log: () => string;
  /** Waits until the log says it. */
  says(text: string): Promise<void>;
  /** How it ends: its exit code, or the signal that ended it. */
  readonly ended: Promise<number | string | null>;
}

interface Start {
  readonly command?: readonly string[];
  readonly flags?: readonly string[];
  readonly env?: Readonly<Record<string, string>>;
  /** The name under which the program is started. */
  readonly name?: string;
  readonly logFile?: string;
}

/** A member that is told everything by variables, as from a unit or a container. */
async function start({
  command = keelsonCommand(),
  flags = [],
  env = {},
  name,
  logFile,
}: Start): Promise<Started> {
  const folder = scratchDir("process");
  const [port = 0, peerPort = 0] = await freePorts(2);
  const url = `http://127.0.0.1:${port}`;
  const [program = "", ...rest] = command;
  const path = logFile ?? join(folder, "log");
  const child = spawn(program, [...rest, ...flags], {
    cwd: folder,
    env: {
      PATH: process.env["PATH"],
      ETCD_DATA_DIR: join(folder, "data"),
      ETCD_LISTEN_CLIENT_URLS: url,
      ETCD_ADVERTISE_CLIENT_URLS: url,
      ETCD_LISTEN_PEER_URLS: `http://127.0.0.1:${peerPort}`,
      ETCD_INITIAL_ADVERTISE_PEER_URLS: `http://127.0.0.1:${peerPort}`,
      ETCD_INITIAL_CLUSTER: `${env["ETCD_NAME"] ?? "default"}=http://127.0.0.1:${peerPort}`,
      ...env,
    },
    stdio: ["ignore", "ignore", openSync(path, "a")],
    ...(name !== undefined && { argv0: name }),
  });
  running.add(child);
  const ended = once(child, "exit").then(([code, signal]) => (signal ?? code) as number | string | null);
  const log = () => readFileSync(path, "utf8");
  const says = async (text: string): Promise<void> => {
    for (let waits = 0; waits < 1_000 && !log().includes(text); waits++) {
      if (child.exitCode !== null || child.signalCode !== null) break;
      await Bun.sleep(20);
    }
    if (!log().includes(text)) throw new Error(`never said "${text}":\n${log()}`);
  };
  return { child, url, log, says, ended };
}

/** What the lines of its log say. */
function messages({ log }: Started): string[] {
  const lines = log().trimEnd().split("\n");
  return lines.map((line) => (JSON.parse(line) as { msg: string }).msg);
}

const ready = "ready to serve client requests";

/** The keys and values of the unit that etcd's distributions carry. */
const unit = `
[Unit]
Description=etcd key-value store
After=network-online.target

[Service]
Type=notify
Environment=ETCD_NAME=%m
ExecStart=/usr/bin/etcd
Restart=always
RestartSec=10s
LimitNOFILE=40000
`;

for (const kind of ["a path", "a name without a file"]) {
  test(`with etcd's unit, systemd is notified of startup and shutdown through ${kind}`, async () => {
    const unique = basename(mkdtempSync(join(tmpdir(), "keelson-notify-")));
    const name = kind === "a path" ? join(tmpdir(), unique, "notify") : `@${unique}`;
    const systemd = new DatagramReceiver(name);
    const said = new Map(
      [...unit.matchAll(/^(\w+)=(.*)$/gm)].map(([, key, value]) => [key!, value!] as const),
    );
    expect(said.get("Type")).toBe("notify");
    const [variable = "", value = ""] = said.get("Environment")!.split("=");
    const member = await start({
      name: basename(said.get("ExecStart")!),
      env: {
        [variable]: value.replace("%m", "b08dfa6083e7567a1921a715000001fb"),
        NOTIFY_SOCKET: name,
        WATCHDOG_USEC: "200000",
      },
    });
    expect(await systemd.next()).toBe("READY=1");
    const health = await fetch(`${member.url}/health`);
    expect(await health.json()).toMatchObject({ health: "true" });
    expect(await systemd.next()).toBe("WATCHDOG=1");
    expect(await systemd.next()).toBe("WATCHDOG=1");
    member.child.kill("SIGTERM");
    const last = async (): Promise<string | undefined> => {
      const heard = await systemd.next();
      return heard === "WATCHDOG=1" ? last() : heard;
    };
    expect(await last()).toBe("STOPPING=1");
    expect(await member.ended).toBe(0);
    systemd.close();
  });
}

test("signals that etcd ignores are ignored, and the first SIGTERM completes its shutdown", async () => {
  const member = await start({});
  await member.says(ready);
  for (const signal of ["SIGUSR1", "SIGUSR2", "SIGALRM", "SIGIO"] as const) member.child.kill(signal);
  await Bun.sleep(100);
  expect((await fetch(`${member.url}/health`)).ok).toBe(true);
  for (let times = 0; times < 5; times++) member.child.kill("SIGTERM");
  member.child.kill("SIGINT");
  expect(await member.ended).toBe(0);
  expect(member.log()).toContain('"msg":"stopped"');
});

test("SIGTERM stops a member that is waiting to join, and is logged", async () => {
  const [nobody = 0] = await freePorts(1);
  const member = await start({
    flags: [`--join=http://127.0.0.1:${nobody}`],
    env: { ETCD_INITIAL_CLUSTER: "" },
  });
  await member.says("waiting to join the cluster");
  member.child.kill("SIGTERM");
  // By a handler, not by the signal: that would not end the first process of a container.
  expect(await member.ended).toBe(0);
  expect(messages(member).slice(-2)).toEqual(["stopping", "stopped"]);
});

/** Whether a process has a handler for SIGTERM. */
function hearsSigterm(pid: number): boolean {
  const caught = /^SigCgt:\s*(\w+)$/m.exec(readFileSync(`/proc/${pid}/status`, "utf8"))?.[1] ?? "0";
  return (BigInt(`0x${caught}`) & (1n << 14n)) !== 0n;
}

test("SIGTERM is handled before the server's modules are loaded", async () => {
  const member = await start({});
  while (!hearsSigterm(member.child.pid!)) await Bun.sleep(1);
  member.child.kill("SIGTERM");
  expect(await member.ended).toBe(0);
  expect(messages(member).slice(0, 1)).toEqual(["starting keelson"]);
  expect(messages(member).slice(-2)).toEqual(["stopping", "stopped"]);
});

test("a full log disk drops lines, but does not stop the member", async () => {
  const disk = SmallDisk.mount(join(scratchDir("log-disk"), "mount"), 1);
  try {
    disk.fill(0);
    const member = await start({ flags: ["--log-level=debug"], logFile: join(disk.path, "log") });
    await untilAnswered("it is healthy", async () => (await fetch(`${member.url}/health`)).ok);
    // A Worker writes this log, and reports its losses later.
    await untilAnswered("lost lines are counted", async () => {
      const metrics = await (await fetch(`${member.url}/metrics`)).text();
      return Number(/^keelson_log_lines_lost_total (\d+)$/m.exec(metrics)?.[1]) > 3;
    });
    disk.free();
    member.child.kill("SIGTERM");
    expect(await member.ended).toBe(0);
    // Background work, such as raising the feature level, may log at any time.
    const logged = messages(member);
    expect(logged).toEqual(expect.arrayContaining(["stopping", "log lines were lost"]));
    expect(logged).not.toContain("starting keelson");
    expect(logged.at(-1)).toBe("stopped");
  } finally {
    disk.unmount();
  }
});

test("a log file that cannot be opened produces a one-line error", async () => {
  const member = await start({ flags: ["--log-outputs=/no/such/file"] });
  expect(await member.ended).toBe(1);
  expect(member.log()).toMatch(/^keelson: --log-outputs \/no\/such\/file: ENOENT: [^\n]*\n$/);
});

test("a startup failure logs its reason in one line, at level fatal when invoked as etcd", async () => {
  const first = await start({ flags: ["--log-outputs=stderr"] });
  await first.says(ready);
  const taken = { ETCD_LISTEN_CLIENT_URLS: first.url, ETCD_ADVERTISE_CLIENT_URLS: first.url };
  for (const [name, level] of [
    ["etcd", "fatal"],
    ["keelson", "error"],
  ] as const) {
    const second = await start({ name, env: taken });
    expect(await second.ended).toBe(1);
    expect(second.log()).toMatch(new RegExp(`^\\{"level":"${level}",[^\\n]*"could not start"\\}\\n`, "m"));
  }
});

test("a hardened unit that disables the JIT compiler is reported", async () => {
  // The AOT build has no JIT compiler, so this test runs the sources.
  const member = await start({ command: keelsonCommand(""), env: { BUN_JSC_useJIT: "0" } });
  expect(await member.ended).toBe(1);
  expect(member.log()).toContain("set MemoryDenyWriteExecute=no in the systemd unit");
  expect(member.log()).toContain("or use the AOT build");
});

test("a pipe that closes before the help is printed causes no stack trace", () => {
  const script = `{ ${keelsonCommand().join(" ")} help compatibility 2>&3; echo "ended with $?" >&3; } 3>&2 | :`;
  const { stderr } = spawnSync("bash", ["-c", script], { encoding: "utf8" });
  expect(stderr).toBe("ended with 0\n");
});

test("a member in the background does not change the terminal's settings when it exits", async () => {
  const [port, peerPort] = await freePorts(2);
  // Like an interactive shell, the script turns off echo at its prompt, and turns it on to run a command.
  const script = `stty -echo -icanon
    "$@" &
    until grep -qs "${ready}" log || ! kill -0 $!; do sleep 0.05; done
    stty echo icanon
    stty -g > before
    kill $! && wait $! && stty -g > after`;
  const folder = scratchDir("background");
  const member = [
    ...keelsonCommand(),
    "--log-outputs=log",
    `--listen-client-urls=http://127.0.0.1:${port}`,
    `--listen-peer-urls=http://127.0.0.1:${peerPort}`,
  ];
  const shell = Bun.spawn(["sh", "-c", script, "sh", ...member], { cwd: folder, terminal: {} });
  const code = await shell.exited;
  shell.terminal?.close();
  expect(code).toBe(0);
  expect(readFileSync(join(folder, "after"), "utf8")).toBe(readFileSync(join(folder, "before"), "utf8"));
});

test("on a terminal, a ready member prints its address and who can connect", async () => {
  const [port, peerPort] = await freePorts(2);
  const url = `http://127.0.0.1:${port}`;
  const folder = scratchDir("terminal");
  let shown = "";
  const child = Bun.spawn(
    [
      ...keelsonCommand(),
      "--name=m1",
      `--listen-client-urls=${url}`,
      `--listen-peer-urls=http://127.0.0.1:${peerPort}`,
    ],
    { cwd: folder, terminal: { data: (_, piece) => void (shown += Buffer.from(piece).toString()) } },
  );
  try {
    while (!shown.includes("Authentication is disabled") && child.exitCode === null) await Bun.sleep(20);
    expect(shown).toContain(`Data     ${join(folder, "m1.keelson")}`);
    expect(shown.indexOf(ready)).toBeLessThan(shown.indexOf(`Console  ${url}/ui/`));
    expect((await fetch(`${url}/ui/`)).status).toBe(200);
  } finally {
    child.kill("SIGTERM");
    await child.exited;
    child.terminal?.close();
  }
});

test("a database file can be restored after a clean stop, but not after a crash", async () => {
  const first = await startKeelson();
  const { dataDir } = first;
  const database = join(dataDir, "state-1", "state.db");
  const command = [...keelsonCommand(), "snapshot", "restore", database, "--skip-hash-check", "-w", "json"];
  const restore = () => Bun.spawnSync([...command, "--data-dir", join(scratchDir("restored"), "data")]);
  await fetch(`${first.url}/api/v1/kv/key`, { method: "PUT", body: "first" });
  await first.stop();
  expect(Number(JSON.parse(restore().stdout.toString()).revision)).toBe(1_000_000_002);

  const second = await startKeelson({ dataDir });
  await fetch(`${second.url}/api/v1/kv/key`, { method: "PUT", body: "second" });
  await second.kill();
  const refused = restore();
  expect(refused.stderr.toString()).toContain("may lack the latest writes");
  expect(refused.exitCode).toBe(1);
});
