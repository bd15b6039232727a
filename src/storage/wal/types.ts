/** The durable log as the rest of a member uses it. */
import type { DataKeys } from "../../base/crypto/data-keys";
import type { EntryCompressor } from "../../base/compression/entry-compressor";
import type { Entry, HardState, SnapshotPosition } from "../../consensus/types";
import type { ClusterId, LogIndex, MemberId, Term } from "../../base/ids";
import type { DiskFile } from "../../base/ports";

/** Whose log this is. Written at the beginning of every segment. */
export interface LogIdentity {
  readonly clusterId: ClusterId;
  readonly memberId: MemberId;
}

/** Changes that become durable atomically. `entries` replace all existing entries from `entries[0].index` on. */
export interface LogBatch {
  readonly entries: readonly Entry[];
  readonly hardState?: HardState | undefined;
  /**
   * Refers to a received snapshot, already verified and synced. Once this batch is durable, the snapshot counts as
   * installed.
   */
  readonly snapshot?: (SnapshotPosition & { readonly digest: Uint8Array }) | undefined;
}

/** The content of a log when it is opened. */
export interface RecoveredLog {
  readonly identity: LogIdentity;
  readonly hardState: HardState;
  /** The position just before the log's first entry. Index and term are 0 for a new log. */
  readonly start: { readonly index: LogIndex; readonly term: Term };
  /** The newest entries, as many as fit into `tailBytesMax`. Older ones can be read with `read`. */
  readonly tail: readonly Entry[];
  readonly lastIndex: LogIndex;
  /**
   * Identifies the last snapshot received from a leader. Undefined once `cut` has removed the log's reference to it.
   */
  readonly snapshot: LogBatch["snapshot"];
  /** Set if recovery has truncated unsynced data at the log's end. The member reports this. */
  readonly repaired: { readonly file: string; readonly offset: number; readonly bytes: number } | undefined;
}

export interface DurableLog {
  /**
   * Resolves when the batch is on disk. Until then it must not be changed. Batches become durable in order. Queued
   * batches are synced together.
   */
  append(batch: LogBatch): Promise<void>;
  /** Reads the entries in [low, high) from disk. Stops at about `bytesMax`, but returns at least one if any exists. */
  read(low: LogIndex, high: LogIndex, bytesMax: number): Entry[];
  term(index: LogIndex): Term | undefined;
  /** Removes the segments that hold only entries up to and including `index`. */
  cut(index: LogIndex): Promise<void>;
  /**
   * Durably starts a new segment, and resolves with its sequence number. Do not call this while a refused batch still
   * has to be appended again.
   */
  roll(): Promise<number>;
  /**
   * Returns the index to pass to {@link cut} in order to remove all segments before `sequence`. Returns undefined if no
   * index would remove them, because later segments overwrite their entries.
   */
  cutIndexFor(sequence: number): LogIndex | undefined;
  /** Reads all synced frames again, and yields after each short step. @throws {LogDamagedError} */
  verify(): Generator<void, void>;
  /** While the log is suspended, appended batches wait as they would for a hanging disk. Closing drops them. */
  suspend(isSuspended: boolean): void;
  readonly isSuspended: boolean;
  /** The open segment files, oldest first. */
  readonly files: readonly { readonly path: string; readonly file: DiskFile }[];
  /** The sequence number of the oldest segment file. */
  readonly oldestSequence: number;
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  readonly sizeBytes: number;
  /** Bytes that wait for the next write. */
  readonly queuedBytes: number;
  close(): Promise<void>;
}

/** What the log needs from the key ring. It encrypts new entries with the active key, if there is one. */
export interface LogKeys {
  readonly keys: DataKeys;
  /** False if the data directory has no key ring. */
  readonly isStored: boolean;
  /** Whether the whole log was written since the active key last changed. */
  readonly isLogCurrent: boolean;
}

/**
 * Enables compression of new entries. A log with neither compression nor an active data key writes format 1. Every log
 * can read all formats.
 */
export interface LogEncoding {
  readonly compressor: Pick<EntryCompressor, "runsOf">;
}

/** Callbacks through which the log reports to the metrics. */
export interface LogObserver {
  /** The clock that measures `durationMs` below. If it is absent, all durations are 0, and syncs never overlap. */
  monotonicMs?(): number;
  synced?(durationMs: number, bytes: number): void;
  /** A frame was written to the system's cache, but is not synced yet. */
  written?(durationMs: number): void;
  /** A frame was written, and compression has made it smaller by this many bytes. */
  saved?(bytes: number): void;
  /** The next segment could not be prepared ahead: the disk is full, and appends will soon be refused. */
  preparationFailed?(error: Error): void;
}
