/** The profile `large-objects`: a store of Kubernetes objects is loaded, listed, watched, compacted and restarted. */
import { join } from "node:path";
import { Maintenance } from "../../../src/proto/gen/etcd/rpc_pb";
import { recordBytesSql } from "../../../src/state/mvcc/row-codec";
import { connect } from "../../../src/storage/connection";
import type { Server } from "../../tools/server";
import { processCpuMs } from "../load";
import { pod } from "../objects/kinds";
import { KubernetesObjects } from "../objects/objects";
import { memoryBytes } from "../process-cost";
import { type Bench, higher, lower, type Measure, type Scenario, serversOf } from "../scenario";
import { call } from "./calls";
import { ObjectClient } from "./object-client";
import { compact, databaseBytes, deferredCost, PhaseMeter } from "./phases";
import { WriteProbe } from "./write-probe";

export const largeQuota = ["--quota-backend-bytes", String(8 * 1024 ** 3)];
const sampleTimeoutMs = 15 * 60_000;

interface Values {
  readonly valueBytes: number;
  readonly incompressible?: boolean;
  readonly kind?: typeof pod;
  readonly workloads?: number;
}

const mixedObjects: Values = { valueBytes: 4096 };
/** The pods of a few workloads have much in common, and compress about as well as real ones. */
const similarPods: Values = { valueBytes: 4096, kind: pod, workloads: 5 };

const prepared = new Map<string, KubernetesObjects>();

/** A client for as many bytes as `--objects` objects of 4 KB have. */
export function objectClient(
  bench: Partial<Pick<Bench, "quick" | "objects">>,
  values: Values,
  count = 250_000,
): ObjectClient {
  const name = JSON.stringify(values);
  if (!prepared.has(name)) prepared.set(name, new KubernetesObjects(values));
  const objects = prepared.get(name)!;
  const wanted = bench.objects ?? (bench.quick ? 1_000 : count);
  return new ObjectClient(
    bench.quick ? objects : objects.prepare(),
    Math.ceil((wanted * 4096) / values.valueBytes),
  );
}

/** What the phases of one sample share. */
export interface Sample {
  readonly bench: Bench;
  readonly meter: PhaseMeter;
  readonly signal: AbortSignal;
  record(key: string, value: number, cpuMicroseconds?: number): void;
}

/** Turns phases into the `run` of a scenario. If a phase fails, the sample has no figures. */
export function sampled(phases: (sample: Sample) => Promise<void>): Scenario["run"] {
  return async (bench) => {
    using probe = new WriteProbe();
    const meter = new PhaseMeter(probe);
    const measures: Record<string, Measure> = {};
    await phases({
      bench,
      meter,
      signal: AbortSignal.timeout(sampleTimeoutMs),
      record(key, value, serverCpuMicroseconds) {
        measures[key] = { value, ...(serverCpuMicroseconds !== undefined && { serverCpuMicroseconds }) };
      },
    });
    return { measures, stallMs: 0, failures: meter.failures };
  };
}

/** Writes all objects in transactions of 32 puts, and waits until the servers are idle. */
export async function load({ meter, signal, record }: Sample, client: ObjectClient, servers: Server[]) {
  const cost = await meter.measure(servers, signal, () => client.write(servers, signal, 0), "response");
  const deferred = await deferredCost(servers, signal);
  for (const server of servers) await client.verify(server, signal);
  const perWrite = (cpuMs: number) => (1_000 * cpuMs) / client.count;
  record("load", (1_000 * client.count) / cost.responseMs, perWrite(cost.cpuMs + deferred.cpuMs));
  record("load-cpu", perWrite(cost.cpuMs + deferred.cpuMs));
  record("load-written", (cost.writtenBytes + deferred.writtenBytes) / client.count);
  record("load-p99", cost.probeP99Ms);
  record("size", (await databaseBytes(servers[0]!, signal)) / 1e6);
}

export async function list({ meter, signal, record }: Sample, client: ObjectClient, server: Server) {
  const cost = await meter.measure([server], signal, () => client.list(server, signal), "response");
  record("list-time", cost.responseMs, (1_000 * cost.cpuMs) / (2 * client.count));
  record("list-cpu", cost.cpuMs);
  record("list-p99", cost.probeP99Ms);
}

export async function restart({ bench, signal, record }: Sample, client: ObjectClient, server: Server) {
  await server.kill();
  const restarted = await bench.start(largeQuota);
  record("start", bench.lastStartMs);
  record("start-cpu", processCpuMs(restarted.pid));
  await client.verify(restarted, signal);
}

/** Returns the compressed size of all rows divided by their uncompressed size. etcd does not compress. */
function compressionRatioOf({ kind, dataDir }: Server): number {
  if (kind === "etcd") return 1;
  using database = connect(join(dataDir, "state-1", "state.db"), "read");
  return database
    .query(`SELECT total(length(record)) / total(${recordBytesSql}) FROM revisions`)
    .values()[0]![0] as number;
}

export async function allPhases(sample: Sample, values = mixedObjects): Promise<void> {
  const { bench, meter, signal, record } = sample;
  const client = objectClient(bench, values);
  const server = await bench.start(largeQuota);
  const measure = <Result>(work: () => Promise<Result>, until?: "response") =>
    meter.measure([server], signal, work, until);
  await load(sample, client, [server]);
  record("compression", compressionRatioOf(server));
  if (bench.runs("list")) await list(sample, client, server);
  if (bench.runs("watch") || bench.runs("compaction")) {
    const written = await client.write([server], signal, 1, 3);
    // Background work for these writes must not count for the next phase.
    await deferredCost([server], signal);
    if (bench.runs("watch")) {
      const cost = await measure(() => client.watch(server, signal, written), "response");
      record("watch", (1_000 * written.count) / cost.responseMs, (1_000 * cost.cpuMs) / written.count);
      record("watch-cpu", cost.cpuMs);
    }
  }
  if (bench.runs("compaction")) {
    const revision = await client.revision(server, signal);
    const cost = await measure(() => compact(server, signal, revision));
    await client.verify(server, signal);
    record("compaction-cpu", cost.cpuMs);
    record("compaction-p99", cost.probeP99Ms);
    record("compaction-time", cost.totalMs);
    record("compaction-written", cost.writtenBytes / 1e6);
    record("compacted-size", (await databaseBytes(server, signal)) / 1e6);
    record("memory", memoryBytes(server.pid, "RssAnon") / 1e6);
  }
  if (bench.runs("second-compaction")) {
    await client.write([server], signal, 2, 3);
    await deferredCost([server], signal);
    const revision = await client.revision(server, signal);
    record("second-compaction-cpu", (await measure(() => compact(server, signal, revision))).cpuMs);
  }
  if (bench.runs("defragment")) {
    const failuresBefore = meter.failures.length;
    const cost = await measure(() => call(server, signal, Maintenance.method.defragment, {}));
    // etcd blocks all writes meanwhile, and rejects those that wait too long. Then there is no p99.
    const rejected = meter.failures.splice(server.kind === "etcd" ? failuresBefore : Infinity);
    record("defragment-cpu", cost.cpuMs);
    if (rejected.length === 0) record("defragment-p99", cost.probeP99Ms);
  }
  if (bench.runs("snapshot")) {
    const cost = await measure(() => client.snapshot(server, signal), "response");
    record("snapshot-time", cost.responseMs);
    record("snapshot-cpu", cost.cpuMs);
    record("snapshot-p99", cost.probeP99Ms);
  }
  if (bench.runs("start")) await restart(sample, client, server);
}

/** Ignores `--objects`: at a fixed write rate, more objects would only make the run longer. */
async function pacedLoad({ bench, signal, record }: Sample): Promise<void> {
  const client = objectClient({ quick: bench.quick }, { valueBytes: 4096 }, 10_000);
  const server = await bench.start(largeQuota);
  const [error] = await client.create([server], signal, 16, 500);
  if (error !== undefined) throw new Error(error);
  await deferredCost([server], signal);
  await client.verify(server, signal);
  record("size", (await databaseBytes(server, signal)) / 1e6);
}

function loadOnly(name: string, title: string, goal: number, values: Values, members = 1): Scenario {
  return {
    name,
    pairs: 3,
    rows: [
      higher("load", title, "/s", goal),
      lower("load-written", "the same, written to disk per object", "B"),
    ],
    run: sampled(async (sample) => {
      const { bench } = sample;
      const client = objectClient(bench, values);
      const servers =
        members === 1 ? [await bench.start(largeQuota)] : serversOf(await bench.startCluster(largeQuota));
      await load(sample, client, servers);
    }),
  };
}

function withAllPhases(name: string, what: string, values: Values): Scenario {
  return {
    name,
    pairs: 3,
    phases: ["load", "list", "watch", "compaction", "second-compaction", "defragment", "snapshot", "start"],
    rows: [
      higher("load", `writes of 250,000 ${what} of 4 KB, one member`, "/s", 1),
      lower("load-cpu", "the same, CPU per write", "us", 0.6),
      lower("load-written", "the same, written to disk per object", "B", 0.5),
      lower("load-p99", "the same, probe p99", "ms"),
      lower("size", "database size", "MB", 0.95),
      lower("compression", "compression ratio of the rows", "x"),
      lower("list-cpu", "two clients list everything: CPU", "ms", 0.6),
      { ...lower("list-p99", "the same, write p99 meanwhile", "ms"), ownGoal: 15 },
      lower("list-time", "the same, time", "ms", 0.9),
      higher("watch", "watch catch-up with previous values: events", "/s", 1.5),
      lower("compaction-cpu", "compaction after a third was rewritten: CPU", "ms", 1),
      lower("compaction-p99", "the same, write p99 meanwhile", "ms", 1),
      lower("compaction-time", "the same, time until idle", "ms"),
      lower("compaction-written", "the same, written to disk", "MB"),
      lower("compacted-size", "database size after it", "MB"),
      lower("memory", "anonymous memory after it", "MB"),
      lower("second-compaction-cpu", "a second such compaction: CPU", "ms"),
      lower("defragment-cpu", "defragmentation: CPU", "ms"),
      lower("defragment-p99", "the same, write p99 meanwhile", "ms"),
      lower("snapshot-time", "snapshot: time", "ms", 1.2),
      lower("snapshot-cpu", "the same, CPU", "ms"),
      lower("start", "startup after kill -9", "ms", 0.4),
    ],
    run: sampled((sample) => allPhases(sample, values)),
  };
}

export const largeObjectScenarios: readonly Scenario[] = [
  withAllPhases("objects", "objects", mixedObjects),
  withAllPhases("objects-pods", "similar pods", similarPods),
  {
    name: "objects-paced",
    pairs: 3,
    rows: [lower("size", "database size after 10,000 objects of 4 KB at 500 writes/s", "MB", 0.55)],
    run: sampled(pacedLoad),
  },
  loadOnly("objects3", "writes of 250,000 objects of 4 KB, three members", 2, { valueBytes: 4096 }, 3),
  loadOnly("objects-20k", "writes of 50,000 objects of 20 KB", 2, { valueBytes: 20_480 }),
  loadOnly("objects-random", "writes of 250,000 incompressible values of 4 KB", 1.3, {
    valueBytes: 4096,
    incompressible: true,
  }),
];
