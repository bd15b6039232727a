/** Converts `key` and `range_end` of requests to ranges of keys (E8). */
import { toBinaryString } from "../../base/bytes";

export interface KeyRange {
  readonly low: string;
  /** Exclusive; undefined means to the end. */
  readonly high: string | undefined;
  readonly single: boolean;
}

/** As in etcd, an empty `rangeEnd` selects only `key`, and a `rangeEnd` of "\0" selects all keys from `key` on. */
export function keyRange(key: Uint8Array, rangeEnd: Uint8Array): KeyRange {
  const low = toBinaryString(key);
  if (rangeEnd.length === 0) return { low, high: `${low}\0`, single: true };
  if (rangeEnd.length === 1 && rangeEnd[0] === 0) return { low, high: undefined, single: false };
  return { low, high: toBinaryString(rangeEnd), single: false };
}
