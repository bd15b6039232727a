/** The holder and waiters of a lock, as REST and the console show them. */
import type { LeaseId } from "../../base/ids";

/** The largest value that REST accepts for a lock, and shows. It keeps lists of locks small. */
export const lockValueBytesMax = 1_024;
/** Values are read only for this many keys at the head of a queue. */
export const valuesPerLockMax = 10;

/** A key in the queue of a lock or an election. */
export interface Contender {
  readonly key: Uint8Array;
  /** 0 if the key has no lease. */
  readonly lease: LeaseId;
  readonly createRevision: bigint;
  /** At most the first {@link lockValueBytesMax} bytes of the value. */
  readonly value: Uint8Array;
  readonly isValueTruncated: boolean;
}

export function contenderOf(kv: Omit<Contender, "isValueTruncated">): Contender {
  const { key, lease, createRevision, value } = kv;
  // The value is copied, because a view would keep all of a large value in memory.
  const start = new Uint8Array(value.subarray(0, lockValueBytesMax));
  return { key, lease, createRevision, value: start, isValueTruncated: start.length < value.length };
}
