/** The profile `large-store`: Keelson alone with 30 GB, and with a million leases. It is meant to run once. */
import { messageOf } from "../../../src/base/errors";
import { Cluster as ClusterService, Maintenance } from "../../../src/proto/gen/etcd/rpc_pb";
import type { Cluster, ClusterMember } from "../../tools/cluster";
import { KubernetesObjects } from "../objects/objects";
import { freeDiskBytes } from "../process-cost";
import { type Bench, higher, lower, type Outcome, type Row, type Scenario } from "../scenario";
import { call } from "./calls";
import { LongRun } from "./long-run";
import { ObjectClient } from "./object-client";
import { compact, databaseBytes, type PhaseCost } from "./phases";

const valueBytes = 5_000;
const reserveBytes = 10e9;
/** Two members store two versions each. A stored value takes at most 80 % of its size, including SQLite's overhead. */
const diskBytesPerObject = 2 * 2 * 0.8 * valueBytes;

const atMost = (key: string, title: string, unit: string, ownGoal: number): Row => ({
  ...lower(key, title, unit),
  ownGoal,
});
const rows = [
  lower("objects", "objects of 5 KB, each with one older version", "objects"),
  higher("load", "load: writes", "/s"),
  lower("size", "database size", "MB"),
  atMost("start", "ready after kill -9", "s", 10),
  atMost("join-time", "a new member is a voter after", "s", 600),
  atMost("join-p99", "write p99 during its catch-up", "ms", 25),
  lower("backup-time", "backup to a sink that discards it: time", "s"),
  lower("backup-size", "size of the backup", "MB"),
  atMost("backup-p99", "write p99 during the backup", "ms", 25),
  lower("compaction-time", "compaction of the older versions: time", "s"),
  atMost("compaction-p99", "write p99 during the compaction", "ms", 25),
  lower("compacted-size", "database size after it", "MB"),
  atMost("memory", "peak resident memory of a member", "MB", 1_500),
];

/** Adds a learner, and promotes it as soon as the leader allows. */
async function join(cluster: Cluster, added: ClusterMember, id: bigint, signal: AbortSignal): Promise<void> {
  const leader = cluster.members[0]!.server!;
  const server = await added.launch({ begin: added.clusterFlags("existing", cluster.members) });
  for (;;) {
    const promotion = call(leader, signal, ClusterService.method.memberPromote, { ID: id });
    const refusal = await promotion.then(() => undefined, messageOf);
    if (refusal === undefined) return;
    if (signal.aborted) throw new Error(`${messageOf(signal.reason)}; last refusal: ${refusal}`);
    if (server.exited !== undefined) throw new Error("the new member has exited");
    await Bun.sleep(250);
  }
}

async function joinAndLeave(run: LongRun, cluster: Cluster, client: ObjectClient, signal: AbortSignal) {
  const leader = cluster.members[0]!.server!;
  const added = await cluster.newMember();
  const request = { peerURLs: [added.peerUrl], isLearner: true };
  const { ID } = (await call(leader, signal, ClusterService.method.memberAdd, request)).member!;
  try {
    const cost = await run.meter.measure(
      [leader],
      signal,
      () => join(cluster, added, ID, signal),
      "response",
    );
    recordTime(run, "join", cost);
    // The member refuses linearizable reads until it has applied its own promotion.
    while ((await call(added.server!, signal, Maintenance.method.status, {})).isLearner) await Bun.sleep(100);
    await client.verify(added.server!, signal);
    if (!added.server!.log().includes("installed the leader's snapshot")) {
      run.print("the store is so small that the member caught up from the log, without a snapshot");
    }
  } finally {
    for (const { server } of cluster.members) run.printLog(server, /"msg":"[^"]*snapshot/);
    // Remove the member before stopping it: once it is a voter, the leader has no quorum without it. Keep its data
    // directory, because deleting a large file would increase fsync latency in the next phase.
    const remove = () =>
      call(leader, AbortSignal.timeout(10_000), ClusterService.method.memberRemove, { ID });
    await remove()
      .catch(() => Bun.sleep(6_000).then(remove))
      .finally(() => added.kill());
  }
}

function recordTime(run: LongRun, phase: string, cost: PhaseCost): void {
  run.record(`${phase}-time`, cost.totalMs / 1_000);
  run.record(`${phase}-p99`, cost.probeP99Ms);
}

async function largeStore(bench: Bench): Promise<Outcome> {
  const wanted = bench.objects ?? (bench.quick ? 1_000 : 3_000_000);
  const count = Math.min(
    wanted,
    Math.floor((freeDiskBytes(bench.scratch) - reserveBytes) / diskBytesPerObject),
  );
  if (count < Math.min(wanted, 1_000)) throw new Error(`less than 10 GB would stay free in ${bench.scratch}`);
  const objects = new KubernetesObjects({ valueBytes });
  const client = new ObjectClient(bench.quick ? objects : objects.prepare(), count);
  const flags = ["--quota-backend-bytes", String(64 * 1024 ** 3), "--log-level", "info"];
  // A new member gets a snapshot only if the log was truncated. A small store would still have its whole log.
  const isSmall = count < 500_000;
  const cluster = await bench.startCluster(
    [...flags, ...(isSmall ? ["--snapshot-catchup-entries", "10"] : [])],
    1,
  );
  const member = cluster.members[0]!;
  using run = new LongRun(bench, rows, cluster);
  const measure = <Result>(signal: AbortSignal, work: () => Promise<Result>, until?: "response") =>
    run.meter.measure([member.server!], signal, work, until);
  if (count < wanted) run.print(`the disk has space for only ${count} of ${wanted} objects`);
  run.record("objects", count);

  const isLoaded = await run.phase("load", 40, async (signal) => {
    const load = async () => {
      for (const version of [0, 1]) await client.write([member.server!], signal, version);
    };
    run.showProgress(() => `${client.writeCount} of ${2 * count} writes`);
    const cost = await measure(signal, load, "response");
    run.record("load", (2_000 * count) / cost.responseMs);
    run.record("size", (await databaseBytes(member.server!, signal)) / 1e6);
  });
  if (!isLoaded) return run.finish();
  const phase = (name: string, minutes: number, work: (signal: AbortSignal) => Promise<void>) =>
    bench.runs(name) &&
    run.phase(name, minutes, async (signal) => {
      if (!member.running) await member.start({}, 300_000);
      await work(signal);
      await client.verify(member.server!, signal);
    });
  await phase("start", 5, async () => {
    await member.kill();
    const beginMs = performance.now();
    await member.start({}, 300_000);
    run.record("start", (performance.now() - beginMs) / 1_000);
  });
  await phase("join", 11, (signal) => joinAndLeave(run, cluster, client, signal));
  await phase("backup", 10, async (signal) => {
    run.showProgress(() => `${Math.round(client.snapshotBytes / 1e6)} MB`);
    const cost = await measure(signal, () => client.snapshot(member.server!, signal), "response");
    recordTime(run, "backup", cost);
    run.record("backup-size", client.snapshotBytes / 1e6);
  });
  await phase("compaction", 10, async (signal) => {
    const revision = await client.revision(member.server!, signal);
    recordTime(run, "compaction", await measure(signal, () => compact(member.server!, signal, revision)));
    run.record("compacted-size", (await databaseBytes(member.server!, signal)) / 1e6);
  });
  return run.finish();
}

export const largeStoreScenario: Scenario = {
  name: "store",
  heavy: true,
  isKeelsonOnly: true,
  reportsPartialResults: true,
  phases: ["load", "start", "join", "backup", "compaction"],
  rows,
  run: largeStore,
};
