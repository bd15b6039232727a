/** The files at a destination. All methods reject with a `BackupError` when the destination fails. */

export type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

export interface Store {
  readonly destination: string;
  /** The names directly in a folder; "" is the destination itself. Empty if there is no such folder. */
  list(folder: string): Promise<string[]>;
  read(path: string): AsyncIterable<Uint8Array>;
  /** Writes a file atomically. If `chunks` throws, the promise rejects with the same error. */
  write(path: string, chunks: Chunks): Promise<void>;
  /** Removes a file. Succeeds if the file does not exist. */
  remove(path: string): Promise<void>;
}
