/**
 * The interfaces through which a member, its storage and its leases use the outside world. In production they
 * are implemented with the operating system (`src/storage/disk.ts`, `src/base/system.ts`), in tests with
 * fakes, and in the simulator with a virtual clock, disk and network.
 */
import type { Database } from "bun:sqlite";
import type { DataKeys } from "./base/crypto/data-keys";
import type { EntryCompressor } from "./base/compression/entry-compressor";
import type { FeatureLevels } from "./base/feature-level";
import type { ClusterId, LogIndex, MemberId, Revision, Term } from "./base/ids";
import type { Rng } from "./base/rng";
import type { Compress } from "./base/compression/zstd";
import type { RowBatch, TableTotals } from "./state/database/row-reader";
import type { Precompressor } from "./state/mvcc/precompressor";
import type { RestoreEntry } from "./state/restore/graft";
import type { StateMachine } from "./state/state-machine";
import type { ExportFacts } from "./storage/etcd-files/export";
import type { PeerMessage } from "./member/requests/peer-message";

export type { Rng };

/** Cancels a timer. Has no effect when the timer has already fired. */
export type CancelTimer = () => void;

export interface Clock {
  /** Milliseconds since an arbitrary moment. Never jumps. Use it for timeouts, leases and durations. */
  monotonicMs(): number;
  /**
   * Milliseconds since 1970. May jump when the clock is set. Use it for display and
   * for times stored in the log.
   */
  wallMs(): number;
  /** Calls back once, after about `delayMs`. */
  after(delayMs: number, callback: () => void): CancelTimer;
  /** Calls back once, after the I/O that is pending now. Long work uses this to yield between its slices. */
  defer(callback: () => void): void;
  /** How long the event loop has been runnable without getting a processor, in total. Undefined if unknown. */
  processorWaitMs?(): number | undefined;
}

/** An open file. Offsets and lengths are bytes. */
export interface DiskFile {
  /**
   * Writes all of `bytes` at `offset` into the operating system's cache. They are only durable after `sync`.
   */
  write(offset: number, bytes: Uint8Array): void;
  /** Reads up to `length` bytes, fewer at the end of the file. The result may be a view of `reusable`, if that is given. */
  read(offset: number, length: number, reusable?: Uint8Array): Uint8Array;
  /**
   * Makes everything written so far durable (fdatasync), in another thread. After a rejection the file must
   * not be used again.
   */
  sync(): Promise<void>;
  truncate(size: number): void;
  /**
   * Reserves disk space up to `size`, so that later writes there cannot fail on a full
   * disk. The new bytes read as zero.
   */
  allocate(size: number): void;
  /** Asks the operating system to drop this file from its page cache. The content does not change. */
  dropCache?(): void;
  size(): number;
  close(): void;
}

export interface Disk {
  /** Opens a file. Mode "create" fails if the file exists. The other modes fail if it is missing. */
  open(path: string, mode: "create" | "open" | "read"): DiskFile;
  /**
   * The sorted names of the files and directories in a directory. Empty when the directory does not exist.
   */
  list(directory: string): string[];
  /** Creates a directory and its missing parents. They are durable when this returns. */
  makeDirectory(path: string): void;
  /** Removes an empty directory. */
  removeDirectory(path: string): void;
  /** Renames a file or a directory. */
  rename(from: string, to: string): void;
  /** Creates `to` as a hard link to `from`, or as a copy where that is not possible. Syncs nothing. */
  linkOrCopy(from: string, to: string): Promise<void>;
  remove(path: string): void;
  /** Like `remove`, but in another thread, because deleting a large file can take tens of milliseconds. */
  removeLater(path: string): Promise<void>;
  /** Removes a file, or a directory with its contents, in another thread. A missing path is no error. */
  removeTree(path: string): Promise<void>;
  /** Makes file creations, renames and removals in the directory durable. */
  syncDirectory(directory: string): void;
  /**
   * Like `syncDirectory`, but in another thread, because this can take tens of milliseconds on a busy disk.
   */
  syncDirectoryLater(directory: string): Promise<void>;
  /** Free bytes that this process may use. Infinity when the file system has no limit. */
  freeBytes(directory: string): number;
  /** Total size of the file system in bytes. Infinity when it has no limit. */
  sizeBytes(directory: string): number;
}

/** The URLs at which another member accepts its peers. */
export interface PeerAddress {
  readonly id: MemberId;
  readonly peerUrls: readonly string[];
}

/** What a member does with requests of other members. Called by the transport. */
export interface PeerHandler {
  /** Compresses the entries of appends. It is shared with the member's log. */
  readonly compressor?: EntryCompressor | undefined;
  /**
   * Receives a message. The transport has checked that it comes from a member of this cluster and is addressed to this
   * one. Once a message from a restarted peer has arrived, no message from before its restart follows.
   */
  receive(message: PeerMessage): void;
  /**
   * Serves a peer's {@link Peers.fetchPiece}: reads up to `bytesMax` bytes of the file `name`, starting at `offset`.
   * The result is empty at the end of the file, or if the file does not exist. A rate limit may delay the read.
   */
  readPiece(from: MemberId, name: string, offset: number, bytesMax: number): Promise<Uint8Array>;
  /**
   * Whether the member `id` was removed from the cluster. The transport refuses all connections from a removed member
   * and tells it why.
   */
  isRemoved(id: MemberId): boolean;
  /** Called when a peer says that this member was removed from the cluster. */
  removed(by: MemberId): void;
  /**
   * Whether the member `id` is known to have had data before. If such a member connects without data, the transport
   * refuses it and tells it why.
   */
  hasLived?(id: MemberId): boolean;
  /** Called when the peer `by` refuses this member because this member has lost its data. See `hasLived`. */
  lostData?(by: MemberId): void;
  /**
   * Called when a peer was refused because it is not in the local member list, although its cluster id is right. This
   * member may simply not have applied the entry that added the peer. The peer may even be the leader. To let the peer
   * connect, pass its address to {@link Peers.setMembers}.
   */
  stranger?(address: PeerAddress): void;
}

/** What this member tells about itself in each handshake with a peer. */
export interface PeerIdentity {
  readonly clusterId: ClusterId;
  readonly memberId: MemberId;
  /** Random number that differs for each run of the process. */
  readonly incarnation: bigint;
  /** The peer URLs of this member, for peers that do not know it yet. */
  readonly peerUrls?: () => readonly string[];
  /** Whether this member has no data yet, apart from the log entries that bootstrap the cluster. */
  readonly isFresh?: () => boolean;
  readonly levels: () => FeatureLevels;
}

/**
 * Connections to the other members. `send` never blocks and may lose messages: when a
 * queue is full, new ones are dropped.
 */
export interface Peers {
  /** Starts to accept connections from peers and to dial them. Called once, before anything is sent. */
  start(identity: PeerIdentity, handler: PeerHandler): void;
  /**
   * Sets the list of all other members. Members that are not in it are disconnected.
   * Called again after each change.
   */
  setMembers(members: readonly PeerAddress[]): void;
  /**
   * Sends messages. Messages to the same member stay in order as long as the connection lasts. Returns false if a
   * message was dropped because there is no connection or the queue is full. True does not guarantee delivery.
   */
  send(messages: readonly PeerMessage[]): boolean;
  /** Sends the buffered messages now. Called before work that would delay them. */
  flush?(): void;
  /**
   * Downloads up to `bytesMax` bytes of the file `name` from the peer `from`, starting at `offset`. The result is empty
   * at the end of the file. Downloads use a separate connection, so messages never queue behind them. Rejects if the
   * peer is unreachable or refuses.
   */
  fetchPiece(from: MemberId, name: string, offset: number, bytesMax: number): Promise<Uint8Array>;
  /** When the peer `id` became active, as a monotonic time. Undefined while no messages arrive from that peer. */
  activeSinceMs(id: MemberId): number | undefined;
  /**
   * The newest feature level that the peer `id` announced in its handshake. Undefined while no messages come from it.
   */
  newestLevel(id: MemberId): number | undefined;
  /** Whether all addresses of the peer `id` refuse connections, which means that no process listens there. */
  isAbsent?(id: MemberId): boolean;
  close(): Promise<void>;
}

/** Reports the progress of a job. */
export type ReportProgress = (done: number, total: number) => void;

/** Registers a function that is called when the caller cancels. */
export type OnCancel = (listener: () => void) => void;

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
export interface PinnedSnapshot extends ExportFacts {
  /** The size of the whole file, including the trailing SHA-256. */
  readonly bytes: number;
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
  /** Releases the snapshot. Calls that are still pending reject. */
  close(reason?: string): void;
}

/** Reads the committed rows of the live database for a scrub. Calls reject if a row does not match its checksum. */
export interface RowReader {
  /** Reads the first rows of `revisions` whose sequence numbers are in (`after`, `last`], for a few milliseconds. */
  rows(after: number, last: number): Promise<RowBatch>;
  /** Reads all other tables, in one transaction. */
  totals(): Promise<TableTotals>;
  close(): void;
}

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
  /** Size of SQLite's WAL file. */
  readonly walBytes: number;
  /** Makes a checkpoint and resolves with the new covered index. */
  checkpoint(): Promise<LogIndex>;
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
  eraseUnusedSpace(progress: ReportProgress): Promise<void>;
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

export interface Ports {
  readonly clock: Clock;
  readonly rng: Rng;
  readonly disk: Disk;
  readonly peers: Peers;
  readonly compress: Compress;
  /** Absent if all rows are compressed on the event loop. */
  readonly precompressor?: Precompressor | undefined;
  /** Opens the state database at `path`. Creates it if it does not exist. */
  openDatabase(path: string): Database;
  /**
   * Called after a database commit failed on a full disk. `waitingBytes` is the size of the uncommitted rows. Returns
   * whether the disk now has space for them, and reserves that space if possible.
   */
  hasCommitSpace(database: Database, waitingBytes: number): boolean;
  /** Creates the object that makes checkpoints and copies of the database outside the event loop. */
  startDatabaseJobs(path: string, state: StateMachine): DatabaseJobs;
  /**
   * Begins a snapshot of the committed data in the database at `path`. Compaction must not remove rows from the table
   * `revisions` until the callback `closed` has run. The returned `close` may be called before `ready` resolves.
   */
  beginSnapshot(
    path: string,
    closed: () => void,
    onDamage?: (error: Error) => void,
    keys?: DataKeys,
  ): Pick<PinnedSnapshot, "close"> & { readonly ready: Promise<PinnedSnapshot> };
}
