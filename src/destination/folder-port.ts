/** The port through which a `FolderStore` reaches its files: a helper process, or the simulator's replacement. */
import type { Clock } from "../base/ports";

/** The most that one operation reads or appends. At 50 kB/s, that takes a quarter of its timeout. */
export const chunkBytes = 256 * 1024;

/** Paths are relative to the backup folder. `file` is a number that `open` or `create` has returned. */
export interface FolderOperations {
  inode?(): Promise<string>;
  /** See `Store.locate`. */
  locate(create: boolean): Promise<string | undefined>;
  list(folder: string): Promise<string[]>;
  size?(path: string): Promise<number | undefined>;
  open(path: string, offset: number): Promise<number>;
  /** The next chunk. Empty at the end of the file. */
  read(file: number): Promise<Uint8Array>;
  /** Starts a file. It gets its name only with `commit`. */
  create(path: string): Promise<number>;
  append(file: number, chunk: Uint8Array): Promise<void>;
  /** Makes a new file durable under its name, and closes it. */
  commit(file: number): Promise<void>;
  /** Closes a file. A new file is discarded. */
  close(file: number): Promise<void>;
  remove(path: string): Promise<void>;
}

/** Its operations reject with a `BackupError`, or never settle. */
export interface FolderHelper extends FolderOperations {
  /** Resolves when the process is gone. A process that waits for a frozen file system survives `kill` until the thaw. */
  readonly exited: Promise<unknown>;
  kill(): void;
  /** Calls `idle` now if that is due. No timer fires while an import blocks the thread, and the helper may have exited. */
  checkIdle?(): void;
}

export interface FolderPorts {
  readonly clock: Pick<Clock, "after">;
  /** The helper exits when this process does. It may call `idle` when it has had no work for a while. */
  startHelper(root: string, idle: () => void): FolderHelper;
}
