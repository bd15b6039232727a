/**
 * Receives events about a member's work, for metrics. These functions must be fast.
 * Durations are in milliseconds.
 */
import type { TxnRequest, TxnResponse } from "../proto/gen/etcd/rpc_pb";

export interface WorkObserver {
  /** A range was read from the state, or refused. `tookMs` does not include the wait for the read index. */
  ranged(tookMs: number, succeeded: boolean): void;
  /** A transaction that only reads was answered. */
  txnRead(request: TxnRequest, response: TxnResponse): void;

  /** A batch of events was passed to the connections of its watchers. */
  watchEventsSent(tookMs: number, events: number): void;
  /** A watcher was created or canceled, and the response was passed to its connection. */
  watchControlSent(tookMs: number): void;
  /** A watch stream's progress request was handled. */
  watchProgressSent(tookMs: number): void;

  /** One step of physical compaction has removed key versions from the database and from the key index. */
  compactionStep(tookMs: number, removedRows: number): void;
  /** Physical compaction has finished. */
  compactionEnded(tookMs: number): void;
  /** A defragmentation begins. The returned function is called when it ends, whether it succeeds or not. */
  defragmentationBegins(): () => void;
  /** A checkpoint has updated and synced the database file. It spent `pacedMs` of `tookMs` writing at a limited rate. */
  checkpointEnded(tookMs: number, pacedMs: number): void;
  /**
   * The member has released a snapshot that it opened for export in etcd's format. `tookMs` is how long it was open.
   */
  snapshotTaken(tookMs: number): void;
  /** All data was hashed, either at a given revision (HashKV) or in its current state. */
  hashed(tookMs: number, atRevision: boolean): void;

  /** A part of another member's snapshot was synced to disk. */
  receivedPieceSynced(tookMs: number): void;
  /** Another member's snapshot is completely on disk. */
  receivedSnapshotSaved(tookMs: number): void;

  /** The leader handled a request to promote a learner. `refusal` says why it failed, or is undefined on success. */
  promotion(refusal: string | undefined): void;
}
