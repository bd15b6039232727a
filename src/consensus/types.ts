/** The input and output types of Raft: entries, configurations, messages and `Ready`. */
import type { LogIndex, MemberId, Term } from "../base/ids";

export type EntryKind = "command" | "configuration";

/** An entry of the replicated log. A command with empty `data` is the no-op that a new leader appends. */
export interface Entry {
  readonly term: Term;
  readonly index: LogIndex;
  readonly kind: EntryKind;
  readonly data: Uint8Array;
}

/** The members that vote, and the learners, which only receive the log. Ids are sorted. */
export interface Configuration {
  readonly voters: readonly MemberId[];
  readonly learners: readonly MemberId[];
}

/** A change that adds or removes one member. Only one change may be under way. */
export interface ConfigurationChange {
  readonly type: "add-voter" | "add-learner" | "remove";
  readonly memberId: MemberId;
  /** Opaque to Raft: the data that the state machine stores about the member, such as its URLs. */
  readonly context: Uint8Array;
}

/** What must survive a restart besides the entries. */
export interface HardState {
  readonly term: Term;
  readonly vote: MemberId;
  readonly commit: LogIndex;
}

/** The last log entry that a snapshot contains, and the members at that point. */
export interface SnapshotPosition {
  readonly index: LogIndex;
  readonly term: Term;
  readonly configuration: Configuration;
}

/** A committed entry that a member has acknowledged. Its log must have that entry from then on (R18). */
export interface Receipt {
  readonly index: LogIndex;
  readonly term: Term;
}

export type Receipts = ReadonlyMap<MemberId, Receipt>;

interface WithReceipt {
  /** The addressee's receipt. Absent if the sender knows none, or if one of the two runs a release without receipts. */
  readonly receipt?: Receipt | undefined;
}

interface MessageBase {
  readonly from: MemberId;
  readonly to: MemberId;
  readonly term: Term;
}

/** All messages that members send each other for consensus. */
export type Message = MessageBase &
  (
    | (WithReceipt & {
        readonly kind: "pre-vote" | "vote";
        readonly lastIndex: LogIndex;
        readonly lastTerm: Term;
        readonly transfer: boolean;
      })
    | (WithReceipt & {
        readonly kind: "pre-vote-answer" | "vote-answer";
        readonly granted: boolean;
        /** The voter's commit index, and the term of the entry at that index. The term is 0 if it is unknown. */
        readonly commit: LogIndex;
        readonly commitTerm: Term;
        /** Present if the voter's log lacks the receipt of the request. */
        readonly isOutdated?: true;
      })
    | {
        readonly kind: "append";
        readonly previousIndex: LogIndex;
        readonly previousTerm: Term;
        readonly entries: readonly Entry[];
        readonly commit: LogIndex;
      }
    | {
        readonly kind: "append-answer";
        readonly accepted: boolean;
        /**
         * If accepted: the last index up to which the logs match. If refused: the `previousIndex` that did
         * not match.
         */
        readonly index: LogIndex;
        /** If refused: the index that the leader should try next, and its term in the follower's log. */
        readonly hintIndex: LogIndex;
        readonly hintTerm: Term;
      }
    | (WithReceipt & { readonly kind: "heartbeat"; readonly commit: LogIndex; readonly readRound: number })
    | { readonly kind: "heartbeat-answer"; readonly readRound: number }
    | (WithReceipt & { readonly kind: "snapshot"; readonly position: SnapshotPosition })
    | { readonly kind: "snapshot-status"; readonly ok: boolean }
    | { readonly kind: "timeout-now" }
  );

/** A read that may be served once the state has applied `index`. */
export interface ConfirmedRead {
  /** The id that was passed to `readIndex` for this read. Ids are unique until the member restarts. */
  readonly context: number;
  readonly index: LogIndex;
}

/** Asks for the entries [low, high): as many as fit into `bytesMax`, but at least one. */
export interface WantedRange {
  readonly low: LogIndex;
  readonly high: LogIndex;
  readonly bytesMax: number;
  /**
   * True when this member needs the entries to apply them. Otherwise they are for a follower that is behind,
   * and may be read more slowly.
   */
  readonly forApply: boolean;
}

/**
 * What the caller of Raft must do next:
 * - Write `hardState` and `entries` as one batch with one sync.
 * - Send `sendNow`. These messages need not wait for the sync.
 * - Once the batch is on disk, send `sendAfterPersist`, then call `persisted`.
 * - Apply `committed`. These entries are already on disk, both here and on a quorum.
 *
 * The caller may take the next Ready while earlier batches are still being written.
 */
export interface Ready {
  /**
   * Written in the same batch as `entries`. When `mustSync` is false, only the commit index has changed, and
   * `persist` is undefined. Writing the hard state is then optional, because a restarted member learns the
   * commit index from the leader.
   */
  readonly hardState: HardState | undefined;
  /** True exactly when `persist` is present. */
  readonly mustSync: boolean;
  readonly entries: readonly Entry[];
  /**
   * Identifies this batch of writes. Pass it to `Raft.persisted` when this batch and all earlier ones are on disk.
   * `term` and `index` are those of the log's last entry.
   *
   * A batch may have nothing to write. Its purpose is then to delay `sendAfterPersist` until earlier batches are on
   * disk.
   */
  readonly persist: { readonly term: Term; readonly index: LogIndex; readonly sequence: number } | undefined;
  readonly sendNow: readonly Message[];
  readonly sendAfterPersist: readonly Message[];
  readonly committed: readonly Entry[];
  readonly reads: readonly ConfirmedRead[];
  /** The `context` of each read that cannot be confirmed because leadership was lost. Retry these reads. */
  readonly abandonedReads: readonly number[];
  /** Ranges of entries that Raft needs but no longer has in memory. Read them from storage and call `supplyEntries`. */
  readonly wanted: readonly WantedRange[];
  /** True if a follower needs a snapshot. Call `snapshotAvailable` when one is ready. */
  readonly snapshotWanted: boolean;
  /** A snapshot from the leader that this member needs. Install it, then call `snapshotInstalled`. */
  readonly install: SnapshotPosition | undefined;
  /** Role, term or leader changed since the last Ready. */
  readonly stateChanged: boolean;
}
