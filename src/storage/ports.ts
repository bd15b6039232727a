/** The interfaces of the database work that runs outside the event loop. `jobs/` implements them with Workers. */
import type { LogIndex, Revision, Term } from "../base/ids";
import type { RowBatch, TableTotals } from "../state/database/row-reader";
import type { RestoreEntry } from "../state/restore/graft";
import type { WrittenFacts } from "./etcd-files/snapshot-writer";
import type { ReportProgress } from "../base/ports";

/** Facts about the state that a database file contains. */
export interface DatabaseFacts {
  /** Size of the file, a multiple of 512. */
  readonly bytes: number;
  readonly appliedIndex: LogIndex;
  readonly appliedTerm: Term;
  readonly revision: Revision;
  /** The members of the cluster, each as an encoded etcdserverpb.Member. */
  readonly members: readonly Uint8Array[];
}

/** A copy of a database in one file that needs no SQLite WAL beside it. */
export interface SnapshotFile extends DatabaseFacts {
  readonly path: string;
  /** SHA-256 of the whole file. */
  readonly digest: Uint8Array;
}

/**
 * A copy-on-write view of the database file. Its content stays fixed while the database changes. Reads reject with a
 * DatabaseFullError if the disk had no space to keep the old pages. They reject with a DatabaseJobError when the member
 * stops or installs a received snapshot.
 */
export interface DatabaseImage extends DatabaseFacts {
  /** Reads up to `length` bytes from `offset`, fewer only at the end. */
  read(offset: number, length: number): Promise<Uint8Array>;
  /** SHA-256 of the whole image. */
  digest(progress?: ReportProgress): Promise<Uint8Array>;
  /** Releases the image. Reads that are still running reject. */
  close(): void;
}

/** A snapshot in etcd's format whose bytes are generated on demand. */
export interface PinnedSnapshot extends WrittenFacts {
  /** Reads `length` bytes at `offset`. Returns fewer only at the end of the file. */
  read(offset: number, length: number): Promise<Uint8Array>;
  /** Streams the file up to offset `end`. Buffers are reused: each piece is valid only until the next is requested. */
  pieces(end: number): AsyncIterable<Uint8Array>;
  /** The SHA-256 checksum that is stored in the file's last 32 bytes. */
  digest(progress?: ReportProgress): Promise<Uint8Array>;
  /** The SHA-256 of the whole file, in hexadecimal. */
  fileSha256(): Promise<string>;
  /** Writes and syncs a new file, encrypted if a data key is active, and returns its {@link digest}. Leaves no file after a failure. */
  writeFile(path: string, progress?: ReportProgress): Promise<Uint8Array>;
  /** Releases the snapshot. Pending and later calls reject. */
  close(reason?: string | Error): void;
}

/** A `sequential` reader never goes back, so what it has read need not be copied. */
export type SnapshotUse = "sequential" | "random";

export interface StartingSnapshot extends Pick<PinnedSnapshot, "close"> {
  readonly ready: Promise<PinnedSnapshot>;
  /**
   * Copies the snapshot to a temporary file, after which it no longer reads the database. Reads continue meanwhile.
   * `isUrgent` is called before each few megabytes, and may throw. After a failure, the snapshot works as before.
   */
  copyToDisk(use: SnapshotUse, isUrgent: () => boolean): Promise<void>;
}

/** Reads the committed rows of the live database for a scrub. Calls reject if a row does not match its checksum. */
export interface RowReader {
  /** Reads the first rows of `revisions` whose sequence numbers are in (`after`, `last`], for a few milliseconds. */
  rows(after: number, last: number): Promise<RowBatch>;
  /** Reads all other tables, in one transaction. */
  totals(): Promise<TableTotals>;
  close(): void;
}

/** Polled while a job writes to disk at a limited rate. Return false to let the job run at full speed. */
export type MayPace = () => boolean;

export type GraftOutcome = "grafted" | "staged file is damaged";

/**
 * Makes checkpoints and copies of a state database, outside the event loop. The member must follow these rules:
 * - Call `checkpoint` every few seconds.
 * - Apply no entries while `holding` is true.
 * - Truncate the Raft log only up to `coveredIndex`.
 * - End the process if `checkpoint` rejects with anything but a DatabaseFullError. No later checkpoint can succeed.
 */
export interface DatabaseJobs {
  /** Index of the last entry that the synced database file contains. The log may be cut up to it. */
  readonly coveredIndex: LogIndex;
  /** True while SQLite restarts its WAL. A write to the database would then block the event loop. */
  readonly holding: boolean;
  /**
   * True after a checkpoint or sync has failed and must not be retried. The caller must then exit without closing the
   * database, because closing it runs another checkpoint.
   */
  readonly isBroken: boolean;
  /** Size of SQLite's WAL file. */
  readonly walBytes: number;
  /** The total time spent in paced writes. Metrics of disk latency must exclude it. */
  readonly pacedMs: number;
  /** Makes a checkpoint and resolves with the new covered index. */
  checkpoint(mayPace?: MayPace): Promise<LogIndex>;
  /**
   * Opens an image of the current database. The caller must close the image. If the disk is too full to commit all
   * applied entries to SQLite, this rejects with a DatabaseFullError. With `behindAllowed`, it instead returns an image
   * of the last successful commit.
   */
  holdImage(behindAllowed?: boolean): Promise<DatabaseImage>;
  /** Hashes a received snapshot file, and rejects if its pages are damaged. Its rows are verified when it is loaded. */
  examineSnapshotFile(path: string): Promise<SnapshotFile>;
  /** Resolves when all writes before this call are in the synced database file. */
  completeCheckpoint(): Promise<void>;
  /**
   * Resolves when neither the database file nor SQLite's WAL holds bytes of rows that were deleted or replaced before
   * this call. Waits while an image is open.
   */
  eraseUnusedSpace(progress: ReportProgress, mayPace?: MayPace): Promise<void>;
  /** The caller must close the reader. */
  openRowReader(): RowReader;
  /**
   * Builds the state after a restore: copies the file `staged` to the new file `to`, grafts this database's cluster onto
   * it, and syncs it. All entries before `entry` must be committed to this database.
   */
  graft(entry: RestoreEntry, staged: string, to: string): Promise<GraftOutcome>;
  /**
   * Waits for a running checkpoint to finish, and aborts all other work: images, copies and checks. Aborted calls
   * reject with the message `reason`, by default "the member stops".
   */
  close(reason?: string): Promise<void>;
}
