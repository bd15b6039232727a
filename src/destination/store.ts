/**
 * File access to a backup destination (a folder or S3 bucket). All methods reject with a `BackupError` when the
 * destination fails.
 */
import type { Identity } from "../base/crypto/age/keys";
import type { DataKeys } from "../base/crypto/data-keys";
import type { Clock } from "../base/ports";

export type Chunks = AsyncIterable<Uint8Array> | Iterable<Uint8Array>;

export interface Store {
  readonly destination: string;
  /** The keys with which `backup/encryption.ts` decrypts files. `read` returns a file as it is stored. */
  readonly identities?: readonly Identity[];
  /** The keys that encrypt the local files into which a backup is restored. */
  readonly localKeys?: DataKeys;
  /** How long reads and listings may be out of date (see `ask-again.ts`), and the clock that measures it. Default 0. */
  readonly staleMs?: number | undefined;
  readonly clock?: Pick<Clock, "after"> | undefined;
  /**
   * Lists a folder's entries, without recursion. Pass "" for the root. Empty if the folder does not exist, but rejects
   * if the destination itself does not.
   */
  list(folder: string): Promise<string[]>;
  /** Streams a file from `offset` (default 0). It resumes after a brief failure. */
  read(path: string, offset?: number): AsyncIterable<Uint8Array>;
  /** The size of a file in bytes. Undefined if the destination does not report one. */
  size?(path: string): Promise<number | undefined>;
  /**
   * Writes a file atomically. If `chunks` throws, the promise rejects with the same error. For a file of many
   * gigabytes, the caller must pass `expectedBytes`. The actual size may exceed that estimate by 10 %.
   */
  write(path: string, chunks: Chunks, expectedBytes?: number): Promise<void>;
  /** Removes a file. Succeeds if the file does not exist. */
  remove(path: string): Promise<void>;
  /**
   * Folders only. Returns the mount point of the folder's file system, or undefined if the folder does not exist. With
   * `create`, a missing folder is created. No other method creates it.
   */
  locate?(create: boolean): Promise<string | undefined>;
  /** Returns the device and inode numbers of a folder, which are equal for all paths to it. Buckets have none. */
  inode?(): Promise<string | undefined>;
  /** Releases what the store holds while it is idle. A Worker must call this before it ends. */
  close?(): Promise<void>;
}
