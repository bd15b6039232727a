/** Former names in etcd's flags, variables and configuration files, and what they mean today. */
import type { FlagName } from "./flags";

/** What an old name maps to: a current flag, or a feature gate that the old flag turns on or off. */
type OldName = { readonly flag: FlagName } | { readonly gate: string };

/** Old names of settings that still exist. */
export const oldNames: ReadonlyMap<string, OldName> = new Map<string, OldName>([
  ...(
    [
      "backend-bbolt-freelist-type",
      "bootstrap-defrag-threshold-megabytes",
      "compact-hash-check-time",
      "compaction-batch-limit",
      "compaction-sleep-interval",
      "corrupt-check-time",
      "distributed-tracing-address",
      "distributed-tracing-instance-id",
      "distributed-tracing-sampling-rate",
      "distributed-tracing-service-name",
      "downgrade-check-time",
      "enable-distributed-tracing",
      "max-learners",
      "memory-mlock",
      "peer-skip-client-san-verification",
      "snapshot-catchup-entries",
      "warning-apply-duration",
      "warning-unary-request-duration",
      "watch-progress-notify-interval",
    ] as const
  ).map((flag): [string, OldName] => [`experimental-${flag}`, { flag }]),
  // etcd spells this "catch-up" in configuration files, but "catchup" in the flag.
  ["experimental-snapshot-catch-up-entries", { flag: "snapshot-catchup-entries" }],
  ["ca-file", { flag: "trusted-ca-file" }],
  ["peer-ca-file", { flag: "peer-trusted-ca-file" }],
  ["experimental-compact-hash-check-enabled", { gate: "CompactHashCheck" }],
  ["experimental-enable-lease-checkpoint", { gate: "LeaseCheckpoint" }],
  ["experimental-enable-lease-checkpoint-persist", { gate: "LeaseCheckpointPersist" }],
  ["experimental-initial-corrupt-check", { gate: "InitialCorruptCheck" }],
  ["experimental-stop-grpc-service-on-defrag", { gate: "StopGRPCServiceOnDefrag" }],
  ["experimental-txn-mode-write-with-shared-buffer", { gate: "TxnModeWriteWithSharedBuffer" }],
]);

/** An old name whose setting no longer exists. It is accepted, and a warning gives the reason. */
interface GoneName {
  readonly reason: string;
  /** Whether the flag may be given without a value. */
  readonly standsAlone?: boolean;
  /**
   * Returns true if `value` would turn the removed feature on. Such a value is refused, so that users do not believe
   * that the feature is active.
   */
  asks?(value: string): boolean;
}

const forYears = "it is obsolete, and etcd also ignores it";
const ofProxy = "etcd's v2 proxy is not supported";

export const goneNames: ReadonlyMap<string, GoneName> = new Map<string, GoneName>([
  ["proxy", { reason: ofProxy, asks: (value) => !/^(?:off|false|no|)$/i.test(value) }],
  ["proxy-dial-timeout", { reason: ofProxy }],
  ["proxy-failure-wait", { reason: ofProxy }],
  ["proxy-read-timeout", { reason: ofProxy }],
  ["proxy-refresh-interval", { reason: ofProxy }],
  ["proxy-write-timeout", { reason: ofProxy }],
  ["enable-v2", { reason: "the v2 API is not supported", standsAlone: true }],
  ["experimental-enable-v2v3", { reason: "the v2 API is not supported" }],
  ["debug", { reason: "use log-level", standsAlone: true }],
  ["log-output", { reason: "use log-outputs" }],
  ["log-package-levels", { reason: "use log-level" }],
  [
    "next-cluster-version-compatible",
    { reason: "it applies only to mixed clusters of etcd 3.4 and 3.5", standsAlone: true },
  ],
  // etcd ignores it, and with it all settings in the file, including those for TLS.
  ["config", { reason: "use config-file", asks: () => true }],
  ["grpc-additional-server-options", { reason: "it applies only to embedded etcd" }],
  // etcd accepts `skip-client-san-verification` in both the client and the peer section, but uses it only for peers.
  [
    "client-transport-security.skip-client-san-verification",
    { reason: "client addresses are never verified against their certificates" },
  ],
  ...[
    "cluster-active-size",
    "cluster-remove-delay",
    "cluster-sync-interval",
    "force",
    "max-result-buffer",
    "max-retry-attempts",
    "peer-heartbeat-interval",
    "peer-election-timeout",
    "retry-interval",
    "snapshot",
    "v",
    "vv",
    "test.coverprofile",
    "test.outputdir",
  ].map((name): [string, GoneName] => [name, { reason: forYears, standsAlone: true }]),
]);
