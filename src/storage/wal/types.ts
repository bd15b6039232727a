/** The durable log as the rest of a member uses it. */
import type { Entry, HardState, SnapshotPosition } from "../../consensus/types";
import type { ClusterId, LogIndex, MemberId, Term } from "../../ids";

/** Whose log this is. Written at the beginning of every segment. */
export interface LogIdentity {
  readonly clusterId: ClusterId;
  readonly memberId: MemberId;
}

/** Changes that become durable atomically. The entries extend the log, or overwrite it from their first index on. */
export interface LogBatch {
  readonly entries: readonly Entry[];
  readonly hardState?: HardState | undefined;
  /** A received snapshot that is verified and synced. It counts as installed once this record is on disk. */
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
  /** The record of the last snapshot received from a leader, unless log compaction (`cut`) has dropped it. */
  readonly snapshot: LogBatch["snapshot"];
  /** The unsynced end that was cut off, if there was one, so that the member can report it. */
  readonly repaired: { readonly file: string; readonly offset: number; readonly bytes: number } | undefined;
}

export interface DurableLog {
  /** Resolves when the batch is on disk. Batches become durable in order; those that wait share one sync. */
  append(batch: LogBatch): Promise<void>;
  /** Entries in [low, high), at least one when any exists, cut at about `bytesMax`. Reads from disk. */
  read(low: LogIndex, high: LogIndex, bytesMax: number): Entry[];
  term(index: LogIndex): Term | undefined;
  /** Removes entries up to and including `index`, in whole segments. */
  cut(index: LogIndex): Promise<void>;
  readonly firstIndex: LogIndex;
  readonly lastIndex: LogIndex;
  readonly sizeBytes: number;
  /** Bytes that wait for the next write. */
  readonly queuedBytes: number;
  close(): Promise<void>;
}

/** Observations for metrics; all optional. */
export interface LogObserver {
  /** A monotonic clock in milliseconds, for the durations; without it they are 0. */
  monotonicMs?(): number;
  synced?(durationMs: number, bytes: number): void;
  /** A frame was written to the system's cache, but is not synced yet. */
  written?(durationMs: number): void;
  /** The next segment could not be prepared ahead: the disk is full, and appends will soon be refused. */
  preparationFailed?(error: Error): void;
}
