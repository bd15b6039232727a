/** A member stores and serves objects of 4 KB while other processes occupy the cores. */
import { spawn } from "node:child_process";
import { killAtExit } from "../../tools/children";
import { lastRelease } from "../../tools/released";
import type { Server } from "../../tools/server";
import { largeQuota, objectClient, sampled } from "../large/large-objects";
import { deferredCost } from "../large/phases";
import { lower, type Scenario } from "../scenario";

const values = { valueBytes: 4096 };
const busyTimeoutSeconds = 100;

/** Starts processes that spin until they are disposed. If the benchmark is killed, they stop after the timeout. */
function spin(count: number): Disposable {
  const loop = `while ((SECONDS < ${busyTimeoutSeconds})); do :; done`;
  const children = Array.from({ length: count }, () => spawn("bash", ["-c", loop], { stdio: "ignore" }));
  children.forEach(killAtExit);
  return { [Symbol.dispose]: () => children.forEach((child) => child.kill("SIGKILL")) };
}

function busy(spinning: number, objects: number, timeGoal?: number, p99Goal?: number): Scenario {
  const title = `fresh member beside ${spinning} spinning processes: ${objects.toLocaleString("en")} writes`;
  return {
    name: `busy-${spinning}`,
    pairs: 3,
    runsAsService: true,
    rows: [
      lower("time", title, "ms", timeGoal),
      lower("failed", "  failed requests", "count"),
      lower("p99", "  probe p99", "ms", p99Goal),
    ],
    run: sampled(async ({ bench, meter, signal, record }) => {
      const client = objectClient(bench, values, objects);
      const server = await bench.start();
      const write = async () => {
        // A quick run may share the machine with tests.
        using _ = spin(bench.quick ? 0 : spinning);
        return await client.create([server], AbortSignal.timeout(1_000 * busyTimeoutSeconds), 64);
      };
      const cost = await meter.measure([server], signal, write, "response");
      // Errors from etcd are only counted. Any error from Keelson fails the sample, since the median count could be zero.
      const [firstError] = [...cost.result, ...meter.failures.splice(0)];
      if (firstError !== undefined) process.stderr.write(` (${firstError})`);
      if (firstError !== undefined && server.kind !== "etcd") meter.failures.push(firstError);
      if (cost.result.length === 0) await client.verify(server, signal);
      record("time", cost.responseMs, (1_000 * cost.cpuMs) / client.count);
      record("failed", cost.result.length + cost.probeErrors);
      record("p99", cost.probeP99Ms);
    }),
  };
}

/** Reads the scheduler's current ratio of pause time to work time. It is 0 while the brake is off. */
async function pauseFactorOf({ url }: Server): Promise<number> {
  const metrics = await (await fetch(`${url}/metrics`)).text();
  return Number(/^keelson_scheduler_pause_ratio (\S+)/m.exec(metrics)?.[1] ?? 0);
}

/** Nothing queues up here, so the brake should stay off. */
const loneReads: Scenario = {
  name: "busy-reads",
  pairs: 3,
  against: lastRelease,
  rows: [
    { key: "list", title: "50,000 objects beside one spinning process: two lists" },
    { key: "watch", title: "watch catch-up after a third was rewritten" },
  ].flatMap(({ key, title }) => [
    lower(key, title, "ms", 1.1),
    lower(`${key} cpu`, "  the member's CPU time", "ms"),
    lower(`${key} p99`, "  probe p99", "ms"),
    lower(`${key} brake`, "  the brake's pause factor at the end", "x"),
  ]),
  run: sampled(async ({ bench, meter, signal, record }) => {
    const client = objectClient(bench, values, 50_000);
    const server = await bench.start(largeQuota);
    const measure = async (key: string, read: () => Promise<unknown>) => {
      await deferredCost([server], signal);
      using _ = spin(bench.quick ? 0 : 1);
      const cost = await meter.measure([server], signal, read, "response");
      record(`${key} brake`, await pauseFactorOf(server));
      record(key, cost.responseMs);
      record(`${key} cpu`, cost.cpuMs);
      record(`${key} p99`, cost.probeP99Ms);
    };
    await client.write([server], signal, 0);
    await measure("list", () => client.list(server, signal));
    const written = await client.write([server], signal, 1, 3);
    await measure("watch", () => client.watch(server, signal, written));
  }),
};

export const busyMachineScenarios: readonly Scenario[] = [busy(8, 8_000, 0.9, 1), busy(32, 2_000), loneReads];
