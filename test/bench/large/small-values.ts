/** What puts and gets of 256 bytes cost. Work on large objects or encryption must not make them dearer. */
import type { Server } from "../../tools/server";
import { runBench } from "../load";
import { type Bench, lower, type Scenario } from "../scenario";

/** The server's CPU time per request in microseconds, with 1,000 requests in flight over 10,000 keys. */
export async function smallValueCpu(
  bench: Bench,
  server: Server,
  workload: "put" | "range",
): Promise<number> {
  const total = bench.quick ? 2_000 : (bench.objects ?? 150_000);
  const keys = Math.min(total, 10_000);
  const argv = `${workload} --sequential --no-probe --clients 100 --in-flight 10 --key-space ${keys} --total ${total}`;
  const result = await runBench(server, [
    ...argv.split(" "),
    ...(workload === "range" ? ["--no-prepare"] : []),
  ]);
  if (result.failures.length > 0) throw new Error(result.failures.join("; "));
  return result.serverCpuMicroseconds;
}

export const smallValueScenario: Scenario = {
  name: "small",
  pairs: 3,
  against: "0.2.0",
  phases: ["put", "range"],
  rows: [lower("put", "CPU per put of 256 B", "us", 1.1), lower("range", "CPU per get of 256 B", "us", 1.1)],
  async run(bench) {
    const server = await bench.start();
    const put = { value: await smallValueCpu(bench, server, "put") };
    const gets = bench.runs("range") && { range: { value: await smallValueCpu(bench, server, "range") } };
    return { measures: { put, ...gets }, stallMs: 0, failures: [] };
  },
};
