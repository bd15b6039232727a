/** The metric `etcd_server_feature_enabled`: which of etcd's feature gates are in effect here. */
import type { ServerOptions } from "../config/server-options";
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
