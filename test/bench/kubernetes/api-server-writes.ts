/** Writes as an API server sends them: one conditional transaction per object of 4 KB. */
import { spawn } from "node:child_process";
import { killAtExit } from "../../tools/children";
import { serversOf } from "../control-plane";
import { load, objectClient, sampled } from "../large/large-objects";
import { higher, lower, type Row, type Scenario } from "../scenario";

const values = { valueBytes: 4096 };
const busyTimeoutSeconds = 100;

function writes(
  name: string,
  options: { members: 1 | 3; objects: number; perSecond?: number },
  rows: readonly Row[],
): Scenario {
  const { members, objects, ...rate } = options;
  return {
    name,
    pairs: 3,
    rows,
    run: sampled(async (sample) => {
      const { bench, signal } = sample;
      const client = objectClient(bench, values, objects);
      const servers = members === 1 ? [await bench.start()] : serversOf(await bench.startCluster());
      await load(sample, client, servers, async () => {
        const errors = await client.create(servers, signal, { inFlight: 256, ...rate });
        if (errors.length > 0) throw new Error(`${errors.length} writes failed: ${errors[0]}`);
      });
    }),
  };
}

/** Starts processes that spin until they are disposed. If the benchmark is killed, they stop after the timeout. */
function spin(count: number): Disposable {
  const loop = `while ((SECONDS < ${busyTimeoutSeconds})); do :; done`;
  const children = Array.from({ length: count }, () => spawn("bash", ["-c", loop], { stdio: "ignore" }));
  children.forEach(killAtExit);
  return { [Symbol.dispose]: () => children.forEach((child) => child.kill("SIGKILL")) };
}

function busy(spinning: number, objects: number, timeGoal?: number): Scenario {
  const title = `fresh member beside ${spinning} spinning processes: ${objects.toLocaleString("en")} writes`;
  return {
    name: `busy-${spinning}`,
    pairs: 3,
    isUnprivileged: true,
    rows: [
      lower("time", title, "ms", timeGoal),
      { ...lower("failed", "  failed requests", "count"), ownGoal: 0 },
      lower("p99", "  probe p99", "ms"),
    ],
    run: sampled(async ({ bench, meter, signal, record }) => {
      const client = objectClient(bench, values, objects);
      const server = await bench.start();
      const write = async () => {
        // A quick run may share the machine with tests.
        using _ = spin(bench.quick ? 0 : spinning);
        return await client.create([server], AbortSignal.timeout(1_000 * busyTimeoutSeconds), {
          inFlight: 64,
        });
      };
      const cost = await meter.measure([server], signal, write, "response");
      // Here, failed requests are a result.
      const [firstError] = [...cost.result, ...meter.failures.splice(0)];
      if (firstError !== undefined) process.stderr.write(` (${firstError})`);
      if (cost.result.length === 0) await client.verify(server, signal);
      record("time", cost.responseMs, (1_000 * cost.cpuMs) / client.count);
      record("failed", cost.result.length + cost.probeErrors);
      record("p99", cost.probeP99Ms);
    }),
  };
}

export const apiServerWriteScenarios: readonly Scenario[] = [
  writes("api-server-writes", { members: 1, objects: 80_000 }, [
    higher("load", "API server's writes: 80,000 objects of 4 KB, 256 in flight", "/s", 2),
    lower("load-cpu", "  CPU per write", "us", 0.45),
    lower("load-cpu-foreground", "    until the last response", "us"),
    lower("load-cpu-deferred", "    deferred, until idle", "us"),
    lower("load-idle", "  time from the last response until idle", "ms"),
    lower("load-written-foreground", "  written per object until the last response", "B", 1.5),
    lower("load-written", "  written per object until idle", "B"),
    lower("size", "  database size when idle", "MB", 0.45),
    lower("load-p99", "  probe p99", "ms"),
  ]),
  busy(8, 8_000, 1.3),
  busy(32, 2_000),
  writes("api-server-writes3", { members: 3, objects: 25_000 }, [
    higher("load", "API server's writes, three members: 25,000 objects", "/s", 1.5),
    lower("load-cpu", "  CPU per write", "us"),
    lower("load-cpu-deferred", "    deferred, until idle", "us"),
  ]),
  writes("api-server-writes-500", { members: 1, objects: 2_000, perSecond: 500 }, [
    lower("load-written", "API server's writes at 500/s: written per object", "B", 0.7),
  ]),
];
