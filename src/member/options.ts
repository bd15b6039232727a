/** The options and events of a member. */
import type { DataKeys } from "../base/crypto/data-keys";
import type { ManagedRecord } from "../state/managed-record";
import type { KeyRing } from "../storage/encryption/key-ring";
import type { LogObserver } from "../storage/wal/types";
import type { ApplyObserver } from "./applier";
import type { AutoCompaction } from "./housekeeping/auto-compaction";
import type { IndexBounds } from "./integrity/index-saver";
import type { ScrubBounds } from "./integrity/scrub";
import type { ManagedOptions } from "./managed/protocol";
import type { InitialMember } from "./membership/bootstrap";
import type { JoinPlan } from "./membership/join-plan";
import type { WorkObserver } from "./work-observer";

export interface MemberOptions {
  readonly name: string;
  /**
   * False if --name was not given. An existing member then keeps the name that the cluster has for it. Absent
   * means true.
   */
  readonly nameGiven?: boolean;
  readonly dataDirectory: string;
  /** The directory of the Raft log, if it is not in the data directory. */
  readonly logDirectory?: string;
  /** With "existing" the member joins a running cluster, and must not found a new one by mistake. */
  readonly initialClusterState: "new" | "existing";
  readonly clientUrls: readonly string[];
  /** Matters only to a member without data. Later, names and URLs come from the log. */
  readonly initialCluster: readonly InitialMember[];
  /**
   * Finds the initial members if `initialCluster` does not list them. Only called for a member without data.
   */
  readonly findInitialCluster?: () => Promise<readonly InitialMember[]>;
  readonly clusterToken: string;
  /** How a member without data joins a running cluster. Absent if it founds a new one. */
  readonly joining?: JoinPlan;
  /**
   * --force-new-cluster: removes all other members, without a quorum. It leaves a marker file in the data directory,
   * and is then ignored until the member has started without it.
   */
  readonly forceNewCluster?: boolean;
  /** A forced recovery keeps the revision and the history, as in etcd. Otherwise see `finish-recovery.ts`. */
  readonly keepsRevisions?: boolean | undefined;
  /** Called before a forced recovery compacts the history. Resolves with the name of a snapshot that has it, if any. */
  readonly storeHistory?: (history: HistoryToStore) => Promise<string | undefined>;
  /** Called before the other members are removed. Rejects to prevent that. */
  readonly beforeForce?: (data: ForcedData) => Promise<void>;
  /** Called before a member that is not being forced contacts its peers. Rejects to prevent the start. */
  readonly beforeContact?: (data: Pick<ForcedData, "identity" | "members">) => Promise<void>;
  /** Set by `--secure`: retries a write that failed because of a concurrent, unrelated change of users or roles. */
  readonly retriesAfterAuthChange?: boolean;
  /** Present in managed mode. It comes from `bootstrap/managed/node.ts`. */
  readonly managed?: ManagedOptions;
  readonly heartbeatIntervalMs: number;
  readonly electionTimeoutMs: number;
  readonly preVote: boolean;
  /** Leadership moves to the fit voter with the highest priority. Absent means 0. */
  readonly leaderPriority?: number;
  /** How long a member must be fit before that. Tests shorten it. */
  readonly priorityStableMs?: number;
  readonly requestBytesMax: number;
  /** The space quota of the state database. Negative for none. */
  readonly quotaBytes: number;
  /** When the database nears its quota, history older than this is compacted. If unset, no such compaction runs. */
  readonly quotaCompactionKeepMs?: number | undefined;
  /** Whether `--standby-of` is set. */
  readonly hasStandbySource?: boolean;
  readonly autoCompaction: AutoCompaction | undefined;
  readonly compactionBatchRows: number;
  readonly compactionPauseMs: number;
  readonly applyCommitIntervalMs: number;
  /** The Raft log is cut after this many applied entries (etcd's --snapshot-count). */
  readonly checkpointEntries: number;
  /** The number of entries that stay in the log after a checkpoint, for followers that are behind. */
  readonly catchupEntries: number;
  readonly watchProgressIntervalMs: number;
  /**
   * Whether to replicate the remaining TTL of long leases periodically, so that a new leader does not
   * restart them from the full TTL.
   */
  readonly leaseCheckpoints: boolean;
  readonly warningApplyMs: number;
  /** The largest response to a transaction or range delete that fits into this member's memory. Absent means any. */
  readonly builtTxnBytesMax?: number;
  /** Whether a saturated member is shared fairly between its clients (`scheduling/`). Absent means true. */
  readonly fairScheduling?: boolean;
  /**
   * Whether to refuse membership changes that could cost the quorum (etcd's
   * --strict-reconfig-check). Absent means true.
   */
  readonly strictReconfiguration?: boolean;
  /** The most learners at a time (etcd's --max-learners). Absent means 1. */
  readonly learnersMax?: number;
  /**
   * How often the leader compares the data of all members (etcd's
   * --corrupt-check-time). Absent or 0 means never.
   */
  readonly corruptCheckIntervalMs?: number;
  /**
   * How often the leader checks for a new compaction. If there is one, the leader compares all members' hashes at the
   * compacted revision. Absent or 0 means never.
   */
  readonly compactHashCheckIntervalMs?: number;
  /** Whether to compress stored and replicated data. Absent means true. */
  readonly compression?: boolean;
  /** The open key ring of the data directory. If absent, the member opens it without a master key. */
  readonly keyRing?: KeyRing | undefined;
  /** The data key is rotated at this age. Absent means never. */
  readonly dataKeyRotationMs?: number;
  /** How often the member checks whether the master key has changed at its source. Default: one minute. */
  readonly masterKeyIntervalMs?: number;
  /** The size of the log's segment files. Absent for the default. */
  readonly logSegmentBytes?: number;
  /**
   * The newest feature level that the member supports. Defaults to this release's level. Tests set it to simulate
   * members of other releases.
   */
  readonly newestLevel?: number;
  /** The cluster's feature level does not rise above this (`--hold-feature-level`). */
  readonly heldLevel?: number | undefined;
  /** Receives events about the member's work, for metrics. */
  readonly observer?: WorkObserver;
  /** Overrides of internal limits, so that tests can reach them with little data. */
  readonly bounds?: Partial<MemberBounds>;
}

export interface MemberBounds {
  /** The data key is rotated when it has encrypted this many payloads. */
  readonly dataKeyUsesMax: number;
  /** The minimum time between two cuts of the Raft log that `checkpointEntries` triggers. */
  readonly checkpointPauseMs: number;
  /**
   * The size of a placeholder file whose space is released at startup, so that the member can start on a full
   * disk.
   */
  readonly startReserveBytes: number;
  /** Multiplies all costs in the scheduler, so that a few requests saturate the member. */
  readonly costFactor: number;
  /** For these limits see `ConsensusOptions`. */
  readonly logTailBytes: number;
  readonly appendBytes: number;
  readonly inflightMessages: number;
  readonly savedIndex?: Partial<IndexBounds>;
  readonly comparison?: Partial<ComparisonBounds>;
  readonly scrub?: Partial<ScrubBounds>;
  /** The rows that one step of a conversion examines. */
  readonly conversionRows: number;
  /** Shorter runs of log entries are not compressed. */
  readonly compressedRunBytesMin: number;
  /** Entries above this mean size count as a bulk load, which can suspend the log's compression. */
  readonly bulkEntryBytes: number;
  /** The smallest piece in which a snapshot is downloaded. */
  readonly snapshotPieceBytes: number;
  /** The usual time between two records of receipts. */
  readonly receiptsIntervalMs: number;
}

/** For the comparison of stored state (`agreement/stored-evidence.ts`). */
export interface ComparisonBounds {
  /** The time from a start to the first request for a comparison, and between requests until one has a verdict. */
  readonly delayMs: number;
  readonly intervalMs: number;
  /** Evidence is too old after this time, plus an allowance for long scans. */
  readonly overdueMs: number;
  readonly sliceRows: number;
}

/** What a member reports to the server that runs it. */
export interface MemberEvents {
  log(level: "info" | "warn" | "error", message: string, fields?: Record<string, unknown>): void;
  /** The process must end now, because an invariant is broken or a disk can no longer be trusted. */
  fatal(error: unknown): void;
  /**
   * Called once when this member was removed from the cluster for good. It no longer takes part. The server
   * then answers the calls in progress and stops the member.
   */
  removed?(): void;
  readonly logObserver?: LogObserver;
  readonly applyObserver?: ApplyObserver;
}

/** A member's statistics, for metrics and the Status RPC. */
export interface MemberCounters {
  readonly proposalsPending: number;
  readonly proposalsFailed: number;
  readonly readsFailed: number;
  /** Requests for a read index that were repeated or timed out. */
  readonly readsSlow: number;
  /** Linearizable reads that wait to be confirmed. */
  readonly readsWaiting: number;
  readonly backlog: number;
  readonly slowApplies: number;
  readonly logBytes: number;
  /** Bytes that wait to be written to the log. */
  readonly logQueuedBytes: number;
  /** Reads that are pinned to a revision, such as large ranges. */
  readonly openReads: number;
}

/** A database in which all applied entries are committed, and which does not change during the call. */
export interface HistoryToStore {
  readonly memberId: bigint;
  readonly databasePath: string;
  readonly appliedIndex: number;
  readonly keys: DataKeys;
}

/** The data on which --force-new-cluster is about to take effect. */
export interface ForcedData {
  readonly identity: { readonly clusterId: bigint; readonly memberId: bigint };
  readonly members: readonly { readonly ID: bigint; readonly peerURLs: readonly string[] }[];
  readonly end: { readonly index: number; readonly term: number };
  /** Present if the cluster has ever been managed. */
  readonly record: ManagedRecord | undefined;
}
