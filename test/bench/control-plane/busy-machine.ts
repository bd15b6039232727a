/** A fresh member gets objects of 4 KB while other processes occupy all cores. */
import { spawn } from "node:child_process";
import { killAtExit } from "../../tools/children";
import { objectClient, sampled } from "../large/large-objects";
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

export const busyMachineScenarios: readonly Scenario[] = [busy(8, 8_000, 0.9, 1), busy(32, 2_000)];
