/**
 * The interfaces through which code uses clocks and disks. A server implements them with the operating system
 * (`system.ts`, `storage/disk.ts`), and the simulator with a virtual clock and disk.
 */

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
  /** Total time that the event loop has spent running or waiting for a CPU. Undefined if unknown. */
  processorBusyMs?(): number | undefined;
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
  /**
   * Opens another handle of this file. Its syncs report every write error from now on, even if another handle has
   * reported it too. Returns undefined if that is not possible.
   */
  reopen?(): DiskFile | undefined;
  truncate(size: number): void;
  /**
   * Reserves disk space up to `size`, so that later writes there cannot fail on a full
   * disk. The new bytes read as zero.
   */
  allocate(size: number): void;
  /** Asks the operating system to drop this file from its page cache. The content does not change. */
  dropCache?(): void;
  /** `id` equals {@link Disk.identify} of any path to this file. Present if that method is. */
  identify?(): { readonly id: string; readonly isDeleted: boolean };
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
  /**
   * Identifies the file or directory at `path`, in another thread. Resolves with undefined if there is none, and
   * rejects if this process cannot read and write it. A disk with this method can also open a directory for reading.
   */
  readonly identify?: ((path: string) => Promise<string | undefined>) | undefined;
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

/** Reports the progress of a job. */
export type ReportProgress = (done: number, total: number) => void;

/** Registers a function that is called when the caller cancels. */
export type OnCancel = (listener: () => void) => void;
