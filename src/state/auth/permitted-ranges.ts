/** The union of the key ranges that permissions allow. */
import type { KeyRange } from "../mvcc/key-range";

/** The key range [low, high). If `high` is undefined, the range has no upper bound. */
type Bounds = Pick<KeyRange, "low" | "high">;

export class PermittedRanges {
  /** Sorted ranges that neither overlap nor adjoin. */
  readonly #ranges: Bounds[] = [];

  constructor(ranges: readonly Bounds[]) {
    const sorted = [...ranges].sort((a, b) => (a.low < b.low ? -1 : a.low > b.low ? 1 : 0));
    for (const { low, high } of sorted) {
      const last = this.#ranges.at(-1);
      if (last === undefined || isBefore(last.high, low)) this.#ranges.push({ low, high });
      else if (!reaches(last.high, high)) this.#ranges[this.#ranges.length - 1] = { low: last.low, high };
    }
  }

  /** Like {@link covers} for one key, without allocating a range. This runs twice for each put. */
  has(key: Uint8Array): boolean {
    let from = 0;
    let to = this.#ranges.length;
    while (from < to) {
      const middle = (from + to) >> 1;
      const { low, high } = this.#ranges[middle]!;
      if (sortsBefore(key, low)) to = middle;
      else if (high === undefined || sortsBefore(key, high)) return true;
      else from = middle + 1;
    }
    return false;
  }

  /** Whether all keys of the range are permitted, by one permission or by several together. */
  covers({ low, high }: Bounds): boolean {
    let from = 0;
    let to = this.#ranges.length;
    while (from < to) {
      const middle = (from + to) >> 1;
      if (this.#ranges[middle]!.low <= low) from = middle + 1;
      else to = middle;
    }
    const found = this.#ranges[from - 1];
    if (found === undefined || (found.high !== undefined && found.high <= low)) return false;
    return reaches(found.high, high);
  }
}

function sortsBefore(key: Uint8Array, bound: string): boolean {
  const length = Math.min(key.length, bound.length);
  for (let at = 0; at < length; at++) {
    const difference = key[at]! - bound.charCodeAt(at);
    if (difference !== 0) return difference < 0;
  }
  return key.length < bound.length;
}

function isBefore(high: string | undefined, low: string): boolean {
  return high !== undefined && high < low;
}

function reaches(high: string | undefined, other: string | undefined): boolean {
  return high === undefined || (other !== undefined && high >= other);
}
