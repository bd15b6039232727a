/** What the key index stores about one key: which database row holds each of its versions. */
import type { Revision } from "../../base/ids";
import type { Lease } from "../lease/lease-table";

/** Indexes into the array `KeyEntry.#older`. */
const bytesAt = 1;
const olderBytesAt = 2;
const firstPairAt = 3;

/**
 * The versions of one key. The newest version is stored in the fields, and older ones in a flat array of numbers,
 * oldest first. So a key with one version needs no array. An older version takes two numbers (16 bytes): its main
 * revision, and the sequence number of its database row. The sequence number is negated for a tombstone.
 */
export class KeyEntry {
  /**
   * If the key has only one version, this is a number: the value of the `bytes` getter. Sharing the field saves 16
   * bytes per key.
   * Otherwise it is the array [start, bytes, olderBytes, main, sequence, main, sequence, …]. Each (main, sequence) pair
   * is one older version. `start` is the index of the first pair that compaction has not removed.
   */
  #older: number[] | number;

  constructor(
    /** Revision of the newest version. */
    public main: Revision,
    /** Sequence number of the newest version's row; negated for a tombstone. */
    public sequence: number,
    /** Create revision of the newest version; 0 for a tombstone. */
    public create: Revision,
    /** Number of puts since the key was created; 0 for a tombstone. */
    public version: number,
    public lease: Lease | undefined,
    bytes = 0,
  ) {
    this.#older = bytes;
  }

  /** Size of the newest version's encoded KeyValue. */
  get bytes(): number {
    return typeof this.#older === "number" ? this.#older : this.#older[bytesAt]!;
  }

  /** Total size of the encoded KeyValues of all older versions. */
  get olderBytes(): number {
    return typeof this.#older === "number" ? 0 : this.#older[olderBytesAt]!;
  }

  get live(): boolean {
    return this.sequence > 0;
  }

  /** Number of retained versions, including the newest. */
  get retained(): number {
    return typeof this.#older === "number" ? 1 : (this.#older.length - this.#older[0]!) / 2 + 1;
  }

  /** Adds a new version, and moves the current one to `#older`. */
  supersede(
    main: Revision,
    sequence: number,
    create: Revision,
    version: number,
    lease: Lease | undefined,
    bytes = 0,
  ): void {
    const older = this.#older;
    if (typeof older === "number") this.#older = [firstPairAt, bytes, older, this.main, this.sequence];
    else {
      older.push(this.main, this.sequence);
      older[olderBytesAt]! += older[bytesAt]!;
      older[bytesAt] = bytes;
    }
    this.main = main;
    this.sequence = sequence;
    this.create = create;
    this.version = version;
    this.lease = lease;
  }

  /** Returns the sequence number of the row that is visible at `revision`, or 0 if the key did not exist then. */
  sequenceAt(revision: Revision): number {
    if (this.main <= revision) return this.sequence > 0 ? this.sequence : 0;
    const older = this.#older;
    if (typeof older === "number") return 0;
    // Most readers need the newest of the older versions, so that one is tried first.
    let low = older[0]!;
    let high = older.length;
    if (high - low >= 2 && older[high - 2]! <= revision) low = high - 2;
    else {
      // Finds the last pair whose main revision is at most `revision`, if there is one.
      while (high - low > 2) {
        const middle = low + (((high - low) >> 2) << 1);
        if (older[middle]! <= revision) low = middle;
        else high = middle;
      }
      if (low >= older.length || older[low]! > revision) return 0;
    }
    const sequence = older[low + 1]!;
    return sequence > 0 ? sequence : 0;
  }

  /** Yields the retained versions older than revision `before`, newest first. A tombstone's `sequence` is negative. */
  *below(before: Revision): Generator<readonly [main: Revision, sequence: number]> {
    if (this.main < before) yield [this.main, this.sequence];
    const older = this.#older;
    if (typeof older === "number") return;
    for (let at = older.length - 2; at >= older[0]!; at -= 2) {
      if (older[at]! < before) yield [older[at]!, older[at + 1]!];
    }
  }

  /** Sequence number of the oldest retained version's row; negated for a tombstone. */
  get oldestSequence(): number {
    return typeof this.#older === "number" ? this.sequence : this.#older[this.#older[0]! + 1]!;
  }

  /** The revision of a retained version. `version` is an index: 0 means the oldest retained version. */
  mainOf(version: number): Revision {
    const older = this.#older;
    if (typeof older === "number") return this.main;
    const at = older[0]! + 2 * version;
    return at < older.length ? older[at]! : this.main;
  }

  /** Number of retained versions up to and including a revision. */
  retainedUpTo(revision: Revision): number {
    let high = this.retained;
    if (this.main <= revision) return high;
    let low = 0;
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.mainOf(middle) <= revision) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Number of versions that a compaction at this revision removes; see `sweep.ts`. */
  removedBy(revision: Revision): number {
    const upTo = this.retainedUpTo(revision);
    if (upTo === 0) return 0;
    return this.sequenceAt(revision) === 0 && this.mainOf(upTo - 1) < revision ? upTo : upTo - 1;
  }

  /** Removes the oldest version, which must not be the only one. `bytes` is the size of its encoded KeyValue. */
  dropOldest(bytes = 0): void {
    const older = this.#older as number[];
    older[olderBytesAt]! -= bytes;
    const start = older[0]! + 2;
    if (start >= older.length) this.#older = older[bytesAt]!;
    else if (start > 64 && start * 2 > older.length) {
      older.splice(firstPairAt, start - firstPairAt);
      older[0] = firstPairAt;
    } else older[0] = start;
  }
}
