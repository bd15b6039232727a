/** The files at a destination. All methods reject with a `BackupError` when the destination fails. */

export type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

export interface Store {
  readonly destination: string;
  /** The names directly in a folder; "" is the destination itself. Empty if there is no such folder. */
  list(folder: string): Promise<string[]>;
  read(path: string): AsyncIterable<Uint8Array>;
  /** The file appears whole or not at all. If `chunks` throws, this rejects with the same error. */
  write(path: string, chunks: Chunks): Promise<void>;
  /** A missing file is no error. */
  remove(path: string): Promise<void>;
}
