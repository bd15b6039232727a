/** What a command costs at the terminal: `keelson ctl` on our side, etcdctl on etcd's, each with its own server. */
import { GrpcClient } from "../../src/client/grpc-client";
import { ensureEtcd } from "../tools/etcd";
import { keelsonCommand, type Server } from "../tools/server";
import { processCpuMs } from "./load";
import { lower, outcomeOf, type Scenario } from "./scenario";
import { settle } from "./watch-resume-scenario";

const keysPerWrite = 125;

/** Runs the command from start to exit. */
async function timed(server: Server, ...words: readonly string[]) {
  const program = server.kind === "etcd" ? [(await ensureEtcd()).etcdctl] : [server.command[0]!, "ctl"];
  return timedWith(program, server, words);
}

async function timedWith(program: readonly string[], server: Server, words: readonly string[]) {
  const startMs = performance.now();
  const child = Bun.spawn([...program, "--endpoints", server.url, ...words], { env: {} });
  let bytes = 0;
  for await (const chunk of child.stdout) bytes += chunk.length;
  if ((await child.exited) !== 0) throw new Error(`${words.join(" ")} failed`);
  const { cpuTime, maxRSS } = child.resourceUsage()!;
  return {
    ms: performance.now() - startMs,
    cpuMs: Number(cpuTime.total) / 1000,
    megabytes: maxRSS / 1e6,
    bytes,
  };
}

/** Writes the first `keys` keys under `k/`, and returns the revision. */
async function fill(server: Server, keys: number, value: Buffer): Promise<bigint> {
  const client = new GrpcClient({ endpoints: [server.url] });
  const put = (number: number) => ({
    request: { case: "requestPut" as const, value: { key: Buffer.from(`k/${1e7 + number}`), value } },
  });
  let revision = 0n;
  for (let first = 0; first < keys; first += keysPerWrite) {
    const success = Array.from({ length: Math.min(keysPerWrite, keys - first) }, (_, at) => put(first + at));
    revision = (await client.call("txn", { success })).header!.revision;
  }
  client.close();
  return revision;
}

const median = (values: readonly number[]) => ({
  value: values.toSorted((a, b) => a - b)[values.length >> 1]!,
});

export const ctlGetScenario: Scenario = {
  name: "ctl-get",
  pairs: 3,
  rows: [
    { key: "ctl-get", title: "ctl get, from start to exit", unit: "ms", better: "lower", ratioGoal: 1.5 },
    { key: "ctl-get-cpu", title: "ctl get, processor time", unit: "ms", better: "lower", ratioGoal: 1.15 },
  ],
  async run(bench) {
    const server = await bench.start();
    await timed(server, "put", "a", "b");
    const runs = [];
    for (let left = bench.quick ? 21 : 101; left > 0; left--) runs.push(await timed(server, "get", "a"));
    return {
      measures: {
        "ctl-get": median(runs.map(({ ms }) => ms)),
        "ctl-get-cpu": median(runs.map(({ cpuMs }) => cpuMs)),
      },
      stallMs: 0,
      failures: runs.every(({ bytes }) => bytes === 4) ? [] : ["get did not print the key"],
    };
  },
};

export const ctlListScenario: Scenario = {
  name: "ctl-list",
  heavy: true,
  rows: [
    {
      key: "ctl-list",
      title: "ctl get --prefix of a million keys",
      unit: "ms",
      better: "lower",
      ratioGoal: 1.5,
    },
    {
      key: "ctl-list-memory",
      title: "ctl get --prefix, memory of the command",
      unit: "MB",
      better: "lower",
      ownGoal: 200,
    },
  ],
  async run(bench) {
    const server = await bench.start();
    const keys = bench.quick ? 100_000 : 1_000_000;
    const value = Buffer.alloc(256, "v");
    await fill(server, keys, value);
    const { ms, megabytes, bytes } = await timed(server, "get", "k/", "--prefix", "--command-timeout=5m");
    return {
      measures: { "ctl-list": { value: ms }, "ctl-list-memory": { value: megabytes } },
      stallMs: 0,
      failures: bytes === keys * ("k/10000000\n\n".length + value.length) ? [] : ["keys are missing"],
    };
  },
};

/** etcdctl lacks these commands, so `keelson ctl` runs against both servers. */
function browseScenario(name: string, keyCount: number): Scenario {
  const among = `among ${keyCount.toLocaleString("en")} keys`;
  return {
    name,
    heavy: true,
    rows: [
      lower("diff-few", `CPU time of ctl diff, 10 changes ${among}`, "ms", 1),
      lower("diff-all", `CPU time of ctl diff, only changes ${among}`, "ms", 1.5),
      lower("ls-sort", `CPU time of ctl ls --sort size --limit 10 ${among}`, "ms", 1),
    ],
    async run(bench) {
      const server = await bench.start();
      const keys = bench.quick ? keyCount / 10 : keyCount;
      const program = server.kind === "etcd" ? keelsonCommand() : [server.command[0]!];
      async function cpuMsOf(line: string): Promise<number> {
        await settle(server);
        const beforeMs = processCpuMs(server.pid);
        const words = [...line.split(" "), "--command-timeout=5m"];
        const { cpuMs } = await timedWith([...program, "ctl"], server, words);
        return cpuMs + processCpuMs(server.pid) - beforeMs;
      }
      const diff = `diff k/ --keys-only --rev ${await fill(server, keys, Buffer.alloc(85, "a"))}`;
      await fill(server, 10, Buffer.alloc(90, "b"));
      const few = {
        "diff-few": await cpuMsOf(diff),
        "ls-sort": await cpuMsOf("ls k/ --sort size --limit 10"),
      };
      await fill(server, keys, Buffer.alloc(85, "c"));
      // Otherwise only a server that has served the rows above with range reads would be warm.
      await cpuMsOf(diff);
      return outcomeOf({ ...few, "diff-all": await cpuMsOf(diff) });
    },
  };
}

export const ctlBrowseScenarios = [
  browseScenario("ctl-diff-10k", 10_000),
  browseScenario("ctl-diff-1m", 1_000_000),
];
