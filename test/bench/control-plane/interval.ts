/** Measures what an interval of the load costs. */
import { readdirSync, statSync } from "node:fs";
import { join } from "node:path";
import type { Server } from "../../tools/server";
import { processCpuMs } from "../load";
import { bytesWritten, memoryBytes, sumOf } from "../process-cost";
import { type ControlPlaneLoad, Latencies } from "./load";

/** Memory and disk use rise and fall with collections and compactions, so they are sampled this often. */
const sampleMs = 500;

function directoryBytes(directory: string): number {
  return sumOf(
    readdirSync(directory, { recursive: true, encoding: "utf8" }),
    (name) => 512 * (statSync(join(directory, name), { throwIfNoEntry: false })?.blocks ?? 0),
  );
}

function readCounters(servers: readonly Server[]) {
  return {
    atMs: performance.now(),
    cpuMs: sumOf(servers, ({ pid }) => processCpuMs(pid)),
    generatorCpuMs: processCpuMs(process.pid),
    writtenBytes: sumOf(servers, ({ pid }) => bytesWritten(pid)),
  };
}

function readGauges({ pid, dataDir }: Server) {
  return {
    resident: memoryBytes(pid, "VmRSS") / 1e6,
    anonymous: memoryBytes(pid, "RssAnon") / 1e6,
    disk: directoryBytes(dataDir) / 1e6,
    descriptors: readdirSync(`/proc/${pid}/fd`).length,
  };
}

/** Costs are sums over the members, and gauges are means per member. The keys are those of the table's rows. */
export async function measureInterval(
  load: ControlPlaneLoad,
  servers: readonly Server[],
  durationMs: number,
) {
  const { writes, gets, watchLags } = (load.latencies = new Latencies());
  const samples: ReturnType<typeof readGauges>[] = [];
  const start = readCounters(servers);
  do {
    await load.run(sampleMs);
    samples.push(...servers.map(readGauges));
  } while (performance.now() - start.atMs < durationMs);
  const end = readCounters(servers);
  load.latencies = new Latencies();
  const spent = (counter: keyof typeof end) => end[counter] - start[counter];
  const mean = (gauge: keyof (typeof samples)[0]) => sumOf(samples, (one) => one[gauge]) / samples.length;
  return {
    rate: (1_000 * writes.count) / spent("atMs"),
    cpu: (1_000 * spent("cpuMs")) / writes.count,
    generator: spent("generatorCpuMs") / spent("atMs"),
    written: spent("writtenBytes") / writes.count,
    p50: writes.percentileMs(50),
    p99: writes.percentileMs(99),
    getP99: gets.percentileMs(99),
    /** Includes the events that arrive after the interval. */
    get lagP99() {
      return watchLags.percentileMs(99);
    },
    resident: mean("resident"),
    peak: Math.max(...samples.map(({ resident }) => resident)),
    anonymous: mean("anonymous"),
    disk: mean("disk"),
    descriptors: mean("descriptors"),
  };
}

export type Interval = Awaited<ReturnType<typeof measureInterval>>;
