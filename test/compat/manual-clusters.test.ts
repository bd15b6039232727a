/** Runs recipes for clusters as they are written: those of the manual, and those of `static-cluster-recipes.ts`. */
import { expect, test } from "bun:test";
import { spawn } from "node:child_process";
import { existsSync, readdirSync, readFileSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { parse as parseYaml } from "yaml";
import { parseCommandLine } from "../../src/config/parse";
import { waitingFunctions } from "../terminal/programs";
import { asRoot, ensureDebianProgram, which } from "../tools/install";
import { manualBlock, manualPath } from "../tools/manual";
import { freePorts, keelsonCommand, scratchDir } from "../tools/server";
import {
  joiningMember,
  joiningMemberWithTls,
  mutualTlsCluster,
  staticCluster,
  staticPod,
  systemdUnit,
} from "./static-cluster-recipes";

const calibrating = process.env["KEELSON_TEST_SUBJECT"] === "etcd";

/** Runs a script in a folder of its own; the processes that it leaves in the background are ended. */
async function run(
  script: string,
  folder: string,
  timeoutMs: number,
): Promise<{ code: number | null; output: string }> {
  const pids = join(folder, "pids");
  const child = spawn("bash", ["-c", `trap 'jobs -p > ${pids}' EXIT\n${script}`], {
    cwd: folder,
    stdio: ["ignore", "pipe", "pipe"],
  });
  let output = "";
  for (const stream of [child.stdout, child.stderr]) {
    stream.on("data", (chunk: Buffer) => (output += chunk.toString()));
  }
  const closed = new Promise((resolve) => child.once("close", resolve));
  const timer = setTimeout(() => child.kill("SIGTERM"), timeoutMs);
  const { promise, resolve } = Promise.withResolvers<number | null>();
  // Members in the background keep the pipes open only if the script gave them away.
  child.once("exit", resolve);
  const code = await promise;
  clearTimeout(timer);
  const started = existsSync(pids) ? readFileSync(pids, "utf8").split("\n").filter(Boolean).map(Number) : [];
  for (const pid of started) {
    try {
      process.kill(pid, "SIGKILL");
    } catch {
      // It has ended already.
    }
  }
  // The last output can arrive after the exit. A script that failed may have left processes that hold the pipes.
  if (code === 0) await closed;
  return { code, output };
}

/** Runs blocks of the manual for members on this machine, each with two free ports, and returns what they print. */
async function runOnOneMachine(memberCount: number, ...blocks: readonly string[]): Promise<string> {
  const ports = await freePorts(memberCount * 2);
  const folder = scratchDir("manual-cluster");
  const script = `set -e\nPATH=${manualPath()}\n${blocks.join("\n")}`
    .replaceAll(/:\$\{n\}23(79|80)/g, (_, kind: string) => `:$(eval echo \\$PORT_\${n}_${kind})`)
    .replaceAll(
      /127\.0\.0\.1:([1-3])23(79|80)/g,
      (_, n: string, kind: string) => `127.0.0.1:$PORT_${n}_${kind}`,
    )
    .replaceAll(/:143(79|80)/g, (_, kind: string) => `:$PORT_4_${kind}`);
  const chosen = ports
    .map((port, position) => `PORT_${(position >> 1) + 1}_${position % 2 === 0 ? 79 : 80}=${port}`)
    .join("\n");
  const { code, output } = await run(`${chosen}\n${script}`, folder, 60_000);
  if (code !== 0) {
    const logs = readdirSync(folder).filter((name) => name.endsWith(".log"));
    throw new Error([output, ...logs.map((name) => readFileSync(join(folder, name), "utf8"))].join("\n"));
  }
  expect(output).not.toContain("command not found");
  expect(output).toContain("OK\n");
  return output;
}

test.skipIf(calibrating)("three members on one machine, and a fourth that joins", async () => {
  const output = await runOnOneMachine(4, staticCluster, joiningMember);
  const [status, members] = [
    output.split("\n").filter((line) => /3\.7\.0/.test(line)),
    output.split("\n").filter((line) => /started/.test(line)),
  ];
  expect(status.length).toBe(3);
  expect(members.map((line) => /\bm\d\b/.exec(line)?.[0]).sort()).toEqual(["m1", "m2", "m3", "m4"]);
});

test.skipIf(calibrating)("three members with mutual TLS, and a fourth that joins", async () => {
  const checks = [
    "keelson health --endpoints $ETCDCTL_ENDPOINTS",
    "keelson snapshot save one.db --endpoints $ETCDCTL_ENDPOINTS",
    "echo members: $(keelson ctl member list | grep -c started)",
    "unset ETCDCTL_CERT ETCDCTL_KEY",
    "keelson ctl --command-timeout=2s get greeting 2> /dev/null || echo refused",
  ];
  const output = await runOnOneMachine(4, mutualTlsCluster, joiningMemberWithTls, ...checks);
  expect(output.match(/ is healthy$/gm)?.length).toBe(3);
  expect(output).toContain("members: 4\n");
  expect(output).toEndWith("refused\n");
});

/** Options of a command line with the placeholders filled in; throws what the parser would print. */
function options(argv: readonly string[]) {
  const command = parseCommandLine(argv, {});
  if (command.kind !== "server") throw new Error(JSON.stringify(command));
  return command;
}

/** The unit's command with its variables filled in, for one of the three machines. */
function unitCommand(machine: number): string[] {
  const unit = systemdUnit.replaceAll("\\\n", " ");
  const environment = new Map(
    [...unit.matchAll(/^Environment=(.*)$/gm)]
      .flatMap(([, list]) => list!.split(" "))
      .map((one) => [one.slice(0, one.indexOf("=")), one.slice(one.indexOf("=") + 1)] as const),
  );
  environment.set("NAME", `m${machine}`).set("HOST", `10.0.0.${machine}`);
  const line = /^ExecStart=(.*)$/m.exec(unit)![1]!;
  return line
    .trim()
    .split(/\s+/)
    .map((word) => word.replaceAll(/\$\{(\w+)\}/g, (_, name: string) => environment.get(name) ?? "missing"));
}

interface Probe {
  readonly httpGet: { readonly host: string; readonly port: number; readonly path: string };
}

const pod = parseYaml(staticPod) as {
  kind: string;
  spec: { containers: { command: string[]; livenessProbe: Probe; startupProbe: Probe }[] };
};
const container = pod.spec.containers[0]!;

const podCommand = (machine: number): string[] =>
  container.command.map((word) =>
    word.replaceAll("NAME", `m${machine}`).replaceAll("HOST", `10.0.0.${machine}`),
  );

test("the systemd unit's command line is accepted", () => {
  const [program, ...flags] = unitCommand(1);
  expect(program).toBe("/usr/local/bin/keelson");
  const { options: told, warnings } = options(flags);
  expect(warnings).toEqual([]);
  expect(told).toMatchObject({
    name: "m1",
    dataDirectory: "/var/lib/keelson",
    initialAdvertisePeerUrls: ["http://10.0.0.1:2380"],
    advertiseClientUrls: ["http://10.0.0.1:2379"],
  });
  expect(told.initialCluster.map(({ name }) => name)).toEqual(["m1", "m2", "m3"]);
  // Five starts within ten seconds, and systemd gives a unit up for good.
  expect(systemdUnit).toContain("RestartSec=10s");
});

test("the static pod's command line is accepted", () => {
  expect(pod.kind).toBe("Pod");
  const [program, ...flags] = podCommand(2);
  expect(program).toBe("keelson");
  const { options: told, warnings } = options(flags);
  expect(warnings).toEqual([]);
  expect(told).toMatchObject({ name: "m2", initialAdvertisePeerUrls: ["http://10.0.0.2:2380"] });
  expect(told.listenMetricsEndpoints.map(({ port }) => port)).toEqual([container.livenessProbe.httpGet.port]);
});

/**
 * Three machines on one: a network of its own has all their addresses, and what each has on 127.0.0.1 is on an address
 * of its own there. Needs root.
 */
function onThreeMachines(commands: readonly (readonly string[])[], folder: string, then: string): string {
  const members = commands.map((words, at) => {
    const own = words
      .slice(1)
      .map((word) => word.replaceAll("127.0.0.1", `127.0.0.${at + 1}`))
      .map((word) => word.replace("/var/lib/keelson", join(folder, `machine${at + 1}`)));
    return `${[...keelsonCommand(), ...own].join(" ")} > m${at + 1}.log 2>&1 &`;
  });
  const inside = [
    // The members run as root. The user who runs the tests must be able to remove their files.
    `trap 'kill $(jobs -p); wait; ${which("chown")} -R ${process.getuid?.()} .' EXIT`,
    "ip link set lo up",
    "for n in 1 2 3; do ip address add 10.0.0.$n/32 dev lo; done",
    `PATH=${manualPath()}`,
    ...members,
    "export ETCDCTL_ENDPOINTS=10.0.0.1:2379,10.0.0.2:2379,10.0.0.3:2379",
    "until keelson ctl endpoint health 2> /dev/null; do sleep 0.3; done",
    then,
  ];
  writeFileSync(join(folder, "inside.sh"), inside.join("\n"));
  return `${asRoot().join(" ")} env "PATH=$PATH" unshare --net bash ${join(folder, "inside.sh")}`;
}

for (const [what, command] of [
  ["units", unitCommand],
  ["pods", podCommand],
] as const) {
  test.skipIf(calibrating)(`three ${what} form a cluster`, async () => {
    ensureDebianProgram("ip");
    const folder = scratchDir(`manual-${what}`);
    const probes = [container.livenessProbe, container.startupProbe].map(
      ({ httpGet: { host, port, path } }) => `curl -sf http://${host}:${port}${path}`,
    );
    const then = ["keelson ctl put greeting hello", ...(what === "pods" ? probes : [])].join(" && ");
    const script = onThreeMachines([1, 2, 3].map(command), folder, then);
    const { code, output } = await run(script, folder, 60_000);
    if (code !== 0) throw new Error(`${output}\n${readFileSync(join(folder, "m1.log"), "utf8")}`);
    expect(output).toContain("OK\n");
    if (what === "pods") expect(output).toEndWith("ok\nok\n");
  });
}

/** Counts the commands of a block, and rejects any that hide further commands in a list, pipeline or loop. */
function commandCount(block: string): number {
  const commands = block.replaceAll("\\\n", "").trimEnd().split("\n");
  expect(commands.filter((command) => /[;|`]|&&|\$\(/.test(command))).toEqual([]);
  return commands.length;
}

test.each(["secure cluster", "replace managed", "replace manually"])(
  "the block %p has at most five commands",
  (mark) => {
    expect(commandCount(manualBlock(mark))).toBeLessThanOrEqual(5);
  },
);

test.skipIf(calibrating)("the secure cluster serves its console, and m3 is replaced", async () => {
  const ip = ensureDebianProgram("ip");
  const folder = scratchDir("manual-secure");
  const replace = manualBlock("replace managed").trimEnd().split("\n");
  const status = replace.pop()!;
  const curl = "curl -sfL -b cookies -c cookies --cacert cluster/secrets/certs/ca.crt";
  const origin = "https://127.0.0.1:2379";
  const inside = `trap 'kill -KILL $(jobs -p); wait; ${which("chown")} -hR ${process.getuid?.()} .' EXIT
    ${ip} link set lo up
    PATH=${manualPath()}
    ${waitingFunctions}
    set -e
    ${manualBlock("secure cluster")}
    (
      ${manualBlock("secure cluster variables")}
      await 'keelson ctl user list'
    )
    password=$(cat cluster/secrets/root-password)
    root() { keelson "$@" --cacert cluster/secrets/certs/ca.crt --user "root:$password"; }
    await 'root backup status'
    hidden=$(${curl} ${origin}/ui/ | grep -o '<input type="hidden"[^>]*' | cut -d'"' -f4,6 | sed 's/"/=/; s/^/-d /')
    ${curl} -H "Origin: ${origin}" $hidden -d user=root -d token=$password ${origin}/ui/login | grep -o 'Sign out'
    await 'before=$(root ctl member list | grep m3)'
    ${replace.join("\n")}
    await 'root ctl member list | grep "m3.*false$" | grep -vF "$before"'
    await '[ $(${status} | grep -c "In sync") = 3 ]'`;
  writeFileSync(join(folder, "inside.sh"), inside);
  const { code, output } = await run(
    `${asRoot().join(" ")} unshare --net timeout 100 bash inside.sh`,
    folder,
    120_000,
  );
  expect({ code, output }).toMatchObject({ code: 0 });
});

test.skipIf(calibrating)("a failed member is replaced without managed mode", async () => {
  const folder = scratchDir("manual-replace");
  const [remove, start] = manualBlock("replace manually")
    .replaceAll("\\\n", "")
    .replace("/var/lib/keelson", "machine4")
    .split("\n");
  const then = `${waitingFunctions}
    unset ETCDCTL_ENDPOINTS
    ${ensureDebianProgram("ip")} address add 10.0.0.4/32 dev lo
    kill -KILL %3
    await '${remove}' || exit 1
    ${start} > m4.log 2>&1 &
    await 'keelson ctl member list --endpoints 10.0.0.1:2379 | grep "m3.*10.0.0.4.*false$"'`;
  const { code, output } = await run(
    onThreeMachines([1, 2, 3].map(unitCommand), folder, then),
    folder,
    90_000,
  );
  expect({ code, output }).toMatchObject({ code: 0 });
});
