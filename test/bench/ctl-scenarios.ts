/** What a command costs at the terminal: `keelson ctl` on our side, etcdctl on etcd's, each with its own server. */
import { GrpcClient } from "../../src/client/grpc-client";
import { ensureEtcd } from "../tools/etcd";
import type { Server } from "../tools/server";
import type { Scenario } from "./scenario";

const keysPerWrite = 125;

/** Runs the command from start to exit. */
async function timed(server: Server, ...words: readonly string[]) {
  const program = server.kind === "etcd" ? [(await ensureEtcd()).etcdctl] : [server.command[0]!, "ctl"];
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
    const client = new GrpcClient({ endpoints: [server.url] });
    const put = (number: number) => ({
      request: { case: "requestPut" as const, value: { key: Buffer.from(`k/${1e7 + number}`), value } },
    });
    for (let first = 0; first < keys; first += keysPerWrite)
      await client.call("txn", {
        success: Array.from({ length: keysPerWrite }, (_, at) => put(first + at)),
      });
    client.close();
    const { ms, megabytes, bytes } = await timed(server, "get", "k/", "--prefix", "--command-timeout=5m");
    return {
      measures: { "ctl-list": { value: ms }, "ctl-list-memory": { value: megabytes } },
      stallMs: 0,
      failures: bytes === keys * ("k/10000000\n\n".length + value.length) ? [] : ["keys are missing"],
    };
  },
};
