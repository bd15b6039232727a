/** Updates the metrics of a member: some when an entry is applied, the others at each scrape. */
import { hexId } from "../base/ids";
import type { ApplyObserver } from "../member/applier";
import type { MemberWith } from "../member/member";
import { stallCauses } from "../member/stall-detector";
import { freezeMemberId } from "../base/domain/migration-freeze";
import { AlarmType } from "../proto/gen/etcd/rpc_pb";
import type { LogObserver } from "../storage/wal/types";
import { etcdLevel, keelsonVersion } from "../base/version";
import { exportSamples, exportValue } from "./component-metrics";
import type { Metrics } from "./metrics";
import { countPut, countTxn } from "./observe-work";

type Host = MemberWith<"cluster" | "health" | "hub" | "state" | "storage">;

/** The operation names that etcd uses in `etcd_server_apply_duration_seconds`. */
const operationNames: Readonly<Record<string, string>> = {
  put: "Put",
  deleteRange: "DeleteRange",
  txn: "Txn",
  compaction: "Compaction",
  leaseGrant: "LeaseGrant",
  leaseRevoke: "LeaseRevoke",
  leaseCheckpoint: "LeaseCheckpoint",
  alarm: "Alarm",
  publishMember: "ClusterMemberAttrSet",
  clusterVersion: "ClusterVersionSet",
  updateMember: "ClusterMemberAttrSet",
};

/**
 * The `action` label of `etcd_debugging_store_writes_total` for the commands that etcd applies to its v2
 * store.
 */
const storeActions: Readonly<Record<string, string>> = {
  publishMember: "set",
  clusterVersion: "set",
  updateMember: "update",
};

/** Counts applied operations, and measures apply and database commit durations. */
export function applyObserver(metrics: Metrics): ApplyObserver {
  const { lease, server, backend, store } = metrics;
  const ofOperation = (operation: string | undefined, success: string) =>
    server.applyDuration.of("v3", operationNames[operation ?? ""] ?? "Unknown", success);
  const successes = new Map(
    Object.keys(operationNames).map((operation) => [operation, ofOperation(operation, "true")]),
  );
  return {
    committed: (tookMs) => backend.commit.observe(tookMs / 1_000),
    applied({ operation }, result, tookMs, proposedHere) {
      if (operation.case === undefined) return;
      if (result.kind === "refused") {
        ofOperation(operation.case, "false").observe(tookMs / 1_000);
        return;
      }
      successes.get(operation.case)?.observe(tookMs / 1_000);
      if (operation.case === "put") countPut(metrics, operation.value);
      else if (operation.case === "deleteRange") metrics.mvcc.deletes.inc();
      else if (result.kind === "txn" && operation.case === "txn") {
        countTxn(metrics, operation.value, result.response);
      } else if (result.kind === "lease-grant") {
        lease.granted.inc();
        lease.ttl.observe(result.ttlSeconds);
      } else if (result.kind === "lease-revoke" && operation.case === "leaseRevoke") {
        if (result.ignored) return;
        lease.revoked.inc();
        // The revocation of an expired lease is counted by the leader that proposed it.
        if (operation.value.expiredInTerm !== 0n && proposedHere) lease.expired.inc();
      } else {
        const action = storeActions[operation.case];
        if (action !== undefined) store.writes.of(action).inc();
      }
    },
    configured: (type) => store.writes.of(type === "remove" ? "delete" : "create").inc(),
  };
}

/** Measures the writes and syncs of the log. */
export function logObserver(metrics: Metrics): LogObserver {
  const { wal } = metrics;
  return {
    written: (durationMs) => wal.write.observe(durationMs / 1_000),
    synced(durationMs, bytes) {
      wal.fsync.observe(durationMs / 1_000);
      wal.writtenBytes.inc(bytes);
    },
  };
}

/** Registers a callback that reads the member's status at each scrape. */
export function sampleMember(metrics: Metrics, member: Host): void {
  const { catalogue, mvcc, watch, server, network, keelson } = metrics;
  server.id.of(hexId(member.id)).set(1);
  server.version.of(etcdLevel).set(1);
  keelson.buildInfo.of(keelsonVersion, Bun.version).set(1);
  server.quotaBytes.set(member.options.quotaBytes);
  // Count the one read of the member table that happened when the database was opened.
  metrics.store.reads.of("getRecursive").inc();
  // etcd counts the member itself as a known peer. The others are added when they are connected.
  network.knownPeers.of(hexId(member.id), hexId(member.id)).set(1);
  exportValue(catalogue, "keelson_quota_compactions_total", () => member.healer.done.compactions);
  exportValue(catalogue, "keelson_quota_freed_bytes_total", () => member.healer.done.freedBytes);
  exportValue(catalogue, "keelson_quota_alarms_disarmed_total", () => member.healer.done.disarmed);
  exportValue(catalogue, "keelson_database_deferred_rows", () => member.state.conversion.deferredRows);
  sampleWritability(metrics, member);
  sampleStandby(metrics, member);
  sampleVoters(metrics, member);
  sampleStorage(metrics, member);
  let eventsSeen = 0;
  metrics.onScrape(() => {
    server.authRevision.set(Number(member.state.auth.revision));
    const { state, hub } = member;
    const counters = member.counters();
    const status = member.raft.status();
    const sizes = state.sizes();
    mvcc.databaseBytes.set(sizes.totalBytes);
    mvcc.databaseBytesInUse.set(sizes.inUseBytes);
    mvcc.keys.set(sizes.keys);
    mvcc.currentRevision.set(state.revision);
    mvcc.compactRevision.set(Math.max(0, state.compactedRevision));
    const { streams, watchers, catchingUp, eventsSent, eventsPending } = hub.stats;
    watch.streams.set(streams);
    watch.watchers.set(watchers);
    watch.slowWatchers.set(catchingUp);
    watch.pendingEvents.set(eventsPending);
    watch.events.inc(eventsSent - eventsSeen);
    eventsSeen = eventsSent;
    server.hasLeader.set(status.leader === 0n ? 0 : 1);
    server.isLeader.set(member.view.isLeader ? 1 : 0);
    server.isLearner.set(member.view.isLearner ? 1 : 0);
    server.leaderChanges.value = member.view.leaderChanges;
    server.proposalsApplied.set(state.appliedIndex);
    server.proposalsCommitted.set(status.commit);
    server.proposalsPending.set(counters.proposalsPending);
    server.proposalsFailed.value = counters.proposalsFailed;
    server.readIndexesFailed.value = counters.readsFailed;
    server.readIndexesSlow.value = counters.readsSlow;
    keelson.waitingReads.set(counters.readsWaiting);
    metrics.wal.queuedBytes.set(counters.logQueuedBytes);
    mvcc.openReadTransactions.set(counters.openReads);
    server.slowApplies.value = counters.slowApplies;
    keelson.applyQueueEntries.set(counters.backlog);
    sampleSnapshots(metrics, member);
    for (const [, gauge] of server.clusterVersion.entries()) gauge.set(0);
    // As in etcd, the label has no patch version.
    if (state.cluster.version !== undefined)
      server.clusterVersion.of(state.cluster.version.replace(/^(\d+\.\d+)\.\d+$/, "$1")).set(1);
    for (const [, gauge] of server.alarms.entries()) gauge.set(0);
    for (const { memberID, alarm } of member.alarms()) {
      server.alarms.of(hexId(memberID), AlarmType[alarm] ?? String(alarm)).set(1);
    }
  });
}

function sampleWritability({ catalogue }: Metrics, member: Host): void {
  exportSamples(catalogue, "keelson_read_only", () => {
    const alarms = member.alarms();
    const corrupt = alarms.filter(({ alarm }) => alarm === AlarmType.CORRUPT);
    return Object.entries({
      corrupt: corrupt.some(({ memberID }) => memberID !== freezeMemberId),
      frozen: corrupt.some(({ memberID }) => memberID === freezeMemberId),
      migration: member.state.migration.isRunning && member.state.standby.active === undefined,
      standby: member.state.standby.active !== undefined,
      nospace: alarms.some(({ alarm }) => alarm === AlarmType.NOSPACE),
    }).map(([reason, holds]) => ({ labels: { reason }, value: Number(holds) }));
  });
  exportSamples(catalogue, "keelson_write_stall_seconds", () => {
    const stall = member.health.stalls.current;
    return stallCauses.map((cause) => ({
      labels: { cause },
      value: stall?.cause === cause ? stall.seconds : 0,
    }));
  });
}

function sampleStandby({ catalogue }: Metrics, { state }: Host): void {
  const sampleOf = (atMs = 0) => (state.standby.active ? [{ labels: {}, value: atMs / 1_000 }] : []);
  exportSamples(catalogue, "keelson_standby_complete_timestamp_seconds", () =>
    sampleOf(state.standby.active?.confirmed?.untilMs),
  );
  exportSamples(catalogue, "keelson_standby_compared_timestamp_seconds", () =>
    sampleOf(state.standby.active?.compared?.atMs),
  );
}

function sampleVoters({ catalogue }: Metrics, member: Host): void {
  const voters = () => member.state.cluster.members().filter(({ isLearner }) => !isLearner);
  exportValue(catalogue, "keelson_cluster_voters", () => voters().length);
  exportValue(catalogue, "keelson_cluster_reachable_voters", () => {
    // A peer's level is known only while its messages arrive.
    const reachable = voters().filter(({ ID }) => member.newestLevelOf(ID) !== undefined);
    return member.view.isLeader ? reachable.length : undefined;
  });
}

function sampleStorage({ catalogue }: Metrics, member: Host): void {
  exportValue(catalogue, "keelson_database_damaged", () => member.health.damage.current !== undefined);
  exportValue(catalogue, "keelson_scrub_progress_ratio", () => member.storage.scrub.share ?? 0);
  exportValue(
    catalogue,
    "keelson_scrub_last_success_timestamp_seconds",
    () => (member.storage.scrub.verifiedAtMs ?? 0) / 1_000,
  );
  exportValue(catalogue, "keelson_key_index_saved", () => member.storage.indexSaver.isSaved);
  const directories = member.options.logDirectory === undefined ? ["data"] : ["data", "wal"];
  for (const [name, field] of [
    ["keelson_disk_free_bytes", "freeBytes"],
    ["keelson_disk_size_bytes", "sizeBytes"],
  ] as const) {
    exportSamples(catalogue, name, () =>
      directories.flatMap((directory, index) => {
        const value = member.space.disks[index]?.[field] ?? Infinity;
        return Number.isFinite(value) ? [{ labels: { directory }, value }] : [];
      }),
    );
  }
}

function sampleSnapshots({ keelson, server }: Metrics, member: Host): void {
  const { transfers } = member.storage;
  const { consistency } = member.health;
  const { sender, receiver } = transfers;
  server.snapshotApplyInProgress.set(receiver.status === undefined ? 0 : 1);
  keelson.snapshotBytes.of("sent").value = sender.sentBytes;
  keelson.snapshotBytes.of("received").value = receiver.receivedBytes;
  keelson.snapshots.of("sent", "success").value = sender.succeeded;
  keelson.snapshots.of("sent", "failure").value = sender.failed;
  keelson.snapshots.of("received", "success").value = receiver.succeeded;
  keelson.snapshots.of("received", "failure").value = receiver.failed;
  for (const [, gauge] of keelson.snapshotProgress.entries()) gauge.set(0);
  for (const { to, doneBytes, totalBytes } of sender.status) {
    keelson.snapshotProgress.of("sent", hexId(to)).set(doneBytes / Math.max(1, totalBytes));
  }
  if (receiver.status !== undefined) {
    const { from, doneBytes, totalBytes } = receiver.status;
    keelson.snapshotProgress.of("received", hexId(from)).set(doneBytes / Math.max(1, totalBytes));
  }
  keelson.dataComparisons.of("equal").value = consistency.checks - consistency.mismatches;
  keelson.dataComparisons.of("different").value = consistency.mismatches;
}
