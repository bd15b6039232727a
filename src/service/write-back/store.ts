/** The store that is written to: this member's own, or any server with etcd's API. */
import type { TxnRequest } from "../../proto/gen/etcd/rpc_pb";

export interface Space {
  readonly quotaBytes: number;
  /** How much the database may still grow. */
  readonly freeBytes: number;
}

export interface Current {
  /** May be empty unless it was asked for. */
  readonly value: Uint8Array;
  readonly lease: bigint;
  readonly modRevision: bigint;
}

/** Returns the revision of the transaction, or undefined if a comparison has failed. */
export type Commit = (txn: TxnRequest) => Promise<bigint | undefined>;

/** The read-only part of a store, which is enough for planning and previews. */
export interface ReadableStore {
  /** Returns the current version of each key, which is a binary string. Sees every transaction that has returned. */
  read(keys: readonly string[], withValues: boolean): Promise<(Current | undefined)[]>;
  list(prefix: string): AsyncIterable<{ readonly key: string; readonly value: Uint8Array }>;
  /** Whether a lease exists, and may be used. With `evenIfForbidden`, only whether it exists. */
  hasLease(id: bigint, evenIfForbidden?: boolean): boolean | Promise<boolean>;
}

export interface Store extends ReadableStore {
  commit(txn: TxnRequest): ReturnType<Commit>;
  /** If set, large writes stop before they exceed the database quota. */
  space?(): Space | undefined | Promise<Space | undefined>;
}
