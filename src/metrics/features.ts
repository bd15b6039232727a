/** The metrics of optional features: etcd's feature gates, encryption at rest, managed mode, quotas and fair scheduling. */
import { publicKeyIdOf } from "../storage/encryption/master-key";
import { limitNames, replicatedPoolNames } from "../base/domain/quota";
import type { ServerOptions } from "../config/server-options";
import type { EncryptionStatus } from "../member/encryption/status";
import type { ManagedCluster } from "../member/managed/managed-cluster";
import { waitReasons } from "../member/managed/protocol";
import type { MemberWith } from "../member/member";
import { quotaStates } from "../member/quotas/monitor";
import type { DelayTotals } from "../member/scheduling/delays";
import { flowKinds } from "../member/scheduling/flow";
import type { Scheduler } from "../member/scheduling/scheduler";
import { encryptionStates } from "../service/status/encryption";
import { stepKinds } from "../state/managed-record";
import { exportCounters, exportSamples, exportValue, type NameWith } from "./component-metrics";
import type { Metrics } from "./metrics";

/** Reports each feature gate of etcd 3.7 as on or off. Gates without a counterpart here are off. */
export function showFeatures(
  { server }: Metrics,
  options: Pick<
    ServerOptions,
    "leaseCheckpoint" | "initialCorruptCheck" | "compactHashCheckIntervalMs" | "peerLocalAddress"
  >,
): void {
  const on = {
    AllAlpha: false,
    CompactHashCheck: options.compactHashCheckIntervalMs > 0,
    InitialCorruptCheck: options.initialCorruptCheck,
    LeaseCheckpoint: options.leaseCheckpoint,
    // Keelson always persists lease checkpoints, so this gate equals LeaseCheckpoint.
    LeaseCheckpointPersist: options.leaseCheckpoint,
    PriorityRequest: false,
    SetMemberLocalAddr: options.peerLocalAddress !== undefined,
    StopGRPCServiceOnDefrag: false,
  };
  for (const [name, enabled] of Object.entries(on))
    server.featureEnabled.of(name, "ALPHA").set(enabled ? 1 : 0);
  for (const name of ["AllBeta", "TxnModeWriteWithSharedBuffer"])
    server.featureEnabled.of(name, "BETA").set(0);
  server.featureEnabled.of("FastLeaseKeepAlive", "BETA").set(1);
}

/** The metrics of encryption at rest. */
export function showEncryption(
  { catalogue }: Metrics,
  encryption: { status(): EncryptionStatus },
  isOpenToAll: () => boolean,
): void {
  exportSamples(catalogue, "keelson_encryption_state", () => {
    const current = encryption.status().state;
    return encryptionStates.map((state) => ({ labels: { state }, value: Number(state === current) }));
  });
  exportValue(catalogue, "keelson_encryption_progress_ratio", () => encryption.status().progress);
  exportValue(catalogue, "keelson_encryption_failing", () => {
    const { state, problem, masterKeyFailing } = encryption.status();
    return masterKeyFailing === true || (state !== "waiting" && problem !== undefined);
  });
  exportSamples(catalogue, "keelson_encryption_master_key_info", () => {
    const { masterKeyId } = encryption.status();
    if (masterKeyId === undefined) return [];
    return [{ labels: { key_id: isOpenToAll() ? masterKeyId : publicKeyIdOf(masterKeyId) }, value: 1 }];
  });
  exportValue(catalogue, "keelson_encryption_data_keys", () => encryption.status().dataKeyCount);
  exportValue(catalogue, "keelson_encryption_data_key_created_timestamp_seconds", () => {
    const { dataKey } = encryption.status();
    return dataKey && dataKey.createdAtMs / 1_000;
  });
}

/** The metrics of managed mode. A member that runs without it exports none of them. */
export function showManaged({ catalogue }: Metrics, managed: ManagedCluster): void {
  if (!managed.isEnabled) return;
  exportValue(catalogue, "keelson_managed_intended_size", () => managed.record?.size);
  exportValue(catalogue, "keelson_managed_paused", () => managed.record?.isPaused);
  exportSamples(catalogue, "keelson_managed_waiting", () => {
    const current = new Set(managed.waiting.map(({ reason }) => reason));
    return waitReasons.map((reason) => ({ labels: { reason }, value: Number(current.has(reason)) }));
  });
  const steps = exportCounters(catalogue, "keelson_managed_steps_total");
  for (const kind of stepKinds) steps.of(kind);
  managed.onStep(({ kind }) => steps.of(kind).inc());
}

/** The metrics of quotas. No label names a prefix or a user: there may be thousands, and /metrics needs no login. */
export function showQuotas({ catalogue }: Metrics, { quotas, quotaMonitor }: MemberWith<"quotas">): void {
  exportSamples(catalogue, "keelson_quotas", () =>
    quotaStates.map((state) => ({ labels: { state }, value: quotaMonitor.counts[state] })),
  );
  exportSamples(catalogue, "keelson_quota_usage_ratio_max", () =>
    limitNames.map((limit) => ({ labels: { limit }, value: quotaMonitor.highestRatios[limit] ?? 0 })),
  );
  const refused = exportCounters(catalogue, "keelson_quota_refused_requests_total");
  const tolerated = exportCounters(catalogue, "keelson_quota_warned_requests_total");
  for (const limit of [...limitNames, ...replicatedPoolNames]) refused.of(limit);
  for (const limit of limitNames) tolerated.of(limit);
  quotas.onExcess((limit, isRefused) => (isRefused ? refused : tolerated).of(limit).inc());
}

/**
 * The metrics of fair scheduling. Their only label is the kind of work. Labels for users or prefixes would let clients
 * create any number of time series.
 */
export function showScheduling({ catalogue }: Metrics, scheduler: Scheduler): void {
  const byKind = (name: NameWith<readonly ["kind"]>, valueOf: (totals: DelayTotals) => number) =>
    exportSamples(catalogue, name, () =>
      flowKinds.map((kind) => ({ labels: { kind }, value: valueOf(scheduler.delays.totals[kind]) })),
    );
  byKind("keelson_scheduler_delays_total", ({ waits }) => waits);
  byKind("keelson_scheduler_delay_seconds_total", ({ totalMs }) => totalMs / 1_000);
  exportValue(catalogue, "keelson_scheduler_waiting_writes", () => scheduler.stats.waitingWrites);
  exportValue(catalogue, "keelson_scheduler_waiting_reads", () => scheduler.stats.waitingReads);
  exportValue(catalogue, "keelson_scheduler_pause_ratio", () => scheduler.stats.pauseFactor);
}
