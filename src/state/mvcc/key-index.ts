/**
 * The in-memory index of all keys. It maps each key to the database rows of its versions. It is a sorted array of
 * leaves, each with up to 512 sorted keys. Each leaf's key count is known, so counting a range takes microseconds even
 * with a million keys.
 */
import { assert } from "../../base/assert";
import type { Revision } from "../../base/ids";
import type { Lease } from "../lease/lease-table";
import type { KeyEntry } from "./key-entry";
import { KeyLeaf, leafKeysMax, type Visit } from "./key-leaf";
import { Usage } from "./usage";

/** A leaf whose keys are longer than this in total is split, so that copying a leaf never takes long. */
const leafKeyBytesMax = 128 * 1024;
/** A full leaf is split if it has at least this many keys. With fewer keys, repacking the leaf frees enough slots. */
const splitKeysMin = (leafKeysMax * 7) / 8;

export class KeyIndex {
  readonly #leaves: KeyLeaf[] = [new KeyLeaf(0, 0)];
  /**
   * Separator keys for the binary search: `#firsts[i]` is greater than all keys of leaf i - 1, and at most
   * the first key of leaf i. `#firsts[0]` is unused.
   */
  readonly #firsts: string[] = [""];
  /** Number of live keys in each leaf. Summing this array is faster than visiting the leaves. */
  readonly #liveCounts: number[] = [0];
  #size = 0;
  #live = 0;
  /**
   * Caches the last search: its key, its leaf, and the position that {@link KeyLeaf.search} returned. A key is often
   * used several times in a row: to compare it, to read it, and to add a version.
   */
  #sought: string | undefined;
  #leafAt = 0;
  #position = 0;

  /** Number of keys in the index, including deleted keys that compaction has not removed yet. */
  get size(): number {
    return this.#size;
  }
  /** Number of keys whose newest version is not a tombstone. */
  get live(): number {
    return this.#live;
  }

  find(key: string): KeyEntry | undefined {
    const leaf = this.#seek(key);
    return this.#position < 0 ? undefined : leaf.entry(this.#position);
  }

  #seek(key: string): KeyLeaf {
    if (key === this.#sought) return this.#leaves[this.#leafAt]!;
    // Keys that are written together often lie in the same leaf.
    if (!this.#belongsIn(this.#leafAt, key)) this.#leafAt = this.#leafOf(key);
    const leaf = this.#leaves[this.#leafAt]!;
    this.#position = leaf.search(key, this.#position === leaf.size - 1);
    this.#sought = key;
    return leaf;
  }

  /** Adds the newest version of a key. {@link KeyEntry} explains the parameters. */
  add(
    key: string,
    main: Revision,
    sequence: number,
    create: Revision,
    version: number,
    lease: Lease | undefined,
    bytes: number,
  ): void {
    let leaf = this.#seek(key);
    if (this.#position < 0) {
      while (!leaf.hasSpaceFor(key.length)) {
        this.#makeSpace(leaf, key);
        leaf = this.#seek(key);
      }
      this.#position = ~this.#position;
      leaf.insert(this.#position, key);
      this.#size++;
    }
    leaf.add(this.#position, main, sequence, create, version, lease, bytes);
    this.#recount(leaf);
  }

  /**
   * A faster {@link add} for loading keys in order, which needs neither a string nor a search. If `newKey` is given, it
   * must sort after all keys in the index. Otherwise the version is added to the last key. Returns false, and does
   * nothing, if the last leaf has no space for `newKey`.
   */
  append(
    newKey: { readonly keyBytes: Buffer; readonly keyLength: number } | undefined,
    main: Revision,
    sequence: number,
    create: Revision,
    version: number,
    bytes: number,
  ): boolean {
    this.#sought = undefined;
    this.#leafAt = this.#leaves.length - 1;
    const leaf = this.#leaves[this.#leafAt]!;
    if (newKey !== undefined) {
      if (!leaf.hasSpaceFor(newKey.keyLength)) return false;
      leaf.append(newKey.keyBytes, 0, newKey.keyLength);
      this.#size++;
    }
    this.#position = leaf.size - 1;
    leaf.add(this.#position, main, sequence, create, version, undefined, bytes);
    this.#recount(leaf);
    return true;
  }

  /** Removes the oldest version of a key. If that is the only one, removes the key. */
  removeOldest(key: string): void {
    const leaf = this.#seek(key);
    assert(this.#position >= 0, "cannot remove a version of a key that is not in the index");
    const { size } = leaf;
    leaf.removeOldest(this.#position);
    if (leaf.size === size) return;
    this.#recount(leaf);
    this.#size--;
    this.#position = ~this.#position;
    if (leaf.size === 0 && this.#leaves.length > 1) {
      for (const column of [this.#leaves, this.#firsts, this.#liveCounts]) column.splice(this.#leafAt, 1);
      this.#sought = undefined;
      this.#leafAt = 0;
    } else if (leaf.isSparse) {
      const at = this.#leafAt;
      this.#leaves[at] = leaf.packed(0, leaf.size, 0);
      // The old separator may be as long as a removed key.
      if (at > 0) this.#firsts[at] = separator(this.#lastKeyOf(at - 1), leaf.key(0));
      this.#sought = undefined;
    }
  }

  #lastKeyOf(at: number): string {
    const leaf = this.#leaves[at]!;
    return leaf.key(leaf.size - 1);
  }

  #recount({ usage }: KeyLeaf): void {
    this.#live += usage.keys - this.#liveCounts[this.#leafAt]!;
    this.#liveCounts[this.#leafAt] = usage.keys;
  }

  /** The last revision at which a key in [low, high) was written or deleted; 0 if none is known. */
  newestIn(low: string, high: string | undefined): number {
    const first = this.#leafOf(low);
    const last = this.#lastLeafOf(low, high);
    let newest = 0;
    for (let at = first; at <= last; at++) {
      const leaf = this.#leaves[at]!;
      if (at > first && at < last) newest = Math.max(newest, leaf.newest);
      else {
        const end = endOf(leaf, high);
        for (let position = leaf.lowerBound(low); position < end; position++)
          newest = Math.max(newest, leaf.entry(position).main);
      }
    }
    return newest;
  }

  /** The space used by the keys in [low, high). A leaf fully inside the range is not scanned: its total is cached. */
  usage(low: string, high: string | undefined): Usage {
    const total = new Usage();
    const first = this.#leafOf(low);
    const last = this.#lastLeafOf(low, high);
    for (let at = first; at <= last; at++) {
      const leaf = this.#leaves[at]!;
      const start = at === first ? leaf.lowerBound(low) : 0;
      const end = at === last ? endOf(leaf, high) : leaf.size;
      if (start === 0 && end === leaf.size) total.add(leaf.usage);
      else for (let position = start; position < end; position++) total.count(leaf.entry(position), 1);
    }
    return total;
  }

  /** Number of keys in [low, high) that are not deleted. Without `high` the range has no end. */
  countLive(low: string, high: string | undefined): number {
    return this.#count(low, high, true);
  }

  /**
   * Counts the keys in [low, high) that existed at a revision. Only leaves that have changed since are scanned. Stops
   * after about `keysMax` scanned keys; the count then continues at `next`.
   */
  countAt(
    low: string,
    high: string | undefined,
    revision: Revision,
    keysMax: number,
  ): { readonly count: number; readonly next: string | undefined } {
    const first = this.#leafOf(low);
    const last = this.#lastLeafOf(low, high);
    let count = 0;
    for (let at = first, scanned = 0; at <= last; at++) {
      if (at > first && scanned >= keysMax) return { count, next: this.#firsts[at] };
      const leaf = this.#leaves[at]!;
      const start = at === first ? leaf.lowerBound(low) : 0;
      const end = at === last ? endOf(leaf, high) : leaf.size;
      const isKnown = leaf.newest <= revision && end - start === leaf.size;
      count += isKnown ? this.#liveCounts[at]! : leaf.countAt(start, end, revision);
      scanned += isKnown ? 1 : end - start;
    }
    return { count, next: undefined };
  }

  /** Number of keys in [low, high), including deleted ones. This is how many keys {@link walk} would visit. */
  countEntries(low: string, high: string | undefined): number {
    return this.#count(low, high, false);
  }

  /**
   * Visits the keys in [low, high) in order until `visit` returns false. `visit` must not change the index.
   */
  walk(low: string, high: string | undefined, visit: Visit): void {
    this.#walk(low, high, -1, 0, visit);
  }

  /** Like {@link walk}, but skips leaves in which nothing was written after the revision `since`. */
  walkChanged(low: string, high: string | undefined, since: number, visit: Visit): void {
    this.#walk(low, high, since, 0, visit);
  }

  /**
   * Visits only the keys in [low, high) that were written or deleted after the revision `since`. Stops when `visit`
   * returns false, or after passing about `keysMax` keys. Returns the key at which to continue, if any.
   */
  visitChanged(
    low: string,
    high: string,
    since: Revision,
    keysMax: number,
    visit: (entry: KeyEntry) => boolean,
  ): string | undefined {
    const first = this.#leafOf(low);
    const last = this.#lastLeafOf(low, high);
    for (let at = first, passed = 0; at <= last; at++) {
      const leaf = this.#leaves[at]!;
      if (leaf.newest <= since) continue;
      if (passed >= keysMax) return this.#firsts[at];
      const start = at === first ? leaf.lowerBound(low) : 0;
      const end = at === last ? endOf(leaf, high) : leaf.size;
      passed += end - start;
      for (let position = start; (position = leaf.firstChanged(position, end, since)) < end; position++)
        if (!visit(leaf.entry(position))) return `${leaf.key(position)}\0`;
    }
    return undefined;
  }

  /** The number of keys that {@link visitChanged} passes, and visits. The latter is estimated from one key per leaf. */
  estimateChanged(low: string, high: string, since: Revision): { passed: number; visited: number } {
    const first = this.#leafOf(low);
    const last = this.#lastLeafOf(low, high);
    const keys = { passed: 0, visited: 0 };
    for (let at = first; at <= last; at++) {
      const leaf = this.#leaves[at]!;
      if (leaf.newest <= since) continue;
      const start = at === first ? leaf.lowerBound(low) : 0;
      const end = at === last ? endOf(leaf, high) : leaf.size;
      const middle = (start + end) >> 1;
      keys.passed += end - start;
      if (leaf.firstChanged(middle, Math.min(end, middle + 1), since) === middle) keys.visited += end - start;
    }
    return keys;
  }

  /**
   * Like {@link walk}, but skips leaves that contain only deleted keys. Deleted keys stay in the index until physical
   * compaction, so this keeps reads fast after a large delete. `visit` still gets the deleted keys of other leaves.
   */
  walkLive(low: string, high: string | undefined, visit: Visit): void {
    this.#walk(low, high, -1, 1, visit);
  }

  /** Like {@link walk} to the end, but skips leaves that contain neither older versions nor tombstones. */
  walkWithHistory(low: string, visit: Visit): void {
    const first = this.#leafOf(low);
    for (let at = first; at < this.#leaves.length; at++) {
      const leaf = this.#leaves[at]!;
      if (leaf.usage.versions === leaf.usage.keys) continue;
      if (!leaf.walk(at === first ? leaf.lowerBound(low) : 0, leaf.size, visit)) return;
    }
  }

  #walk(low: string, high: string | undefined, since: number, liveMin: number, visit: Visit): void {
    const first = this.#leafOf(low);
    const last = this.#lastLeafOf(low, high);
    for (let at = first; at <= last; at++) {
      const leaf = this.#leaves[at]!;
      if (this.#liveCounts[at]! < liveMin || leaf.newest <= since) continue;
      const start = at === first ? leaf.lowerBound(low) : 0;
      if (!leaf.walk(start, at === last ? endOf(leaf, high) : leaf.size, visit)) return;
    }
  }

  #count(low: string, high: string | undefined, live: boolean): number {
    const first = this.#leafOf(low);
    const last = this.#lastLeafOf(low, high);
    if (last < first) return 0;
    let count = 0;
    // Leaves between the first and the last lie fully inside the range, so their totals are used.
    for (let at = first + 1; at < last; at++) count += live ? this.#liveCounts[at]! : this.#leaves[at]!.size;
    for (const at of first === last ? [first] : [first, last]) {
      const leaf = this.#leaves[at]!;
      const start = at === first ? leaf.lowerBound(low) : 0;
      const end = at === last ? endOf(leaf, high) : leaf.size;
      count += live && this.#liveCounts[at] !== leaf.size ? leaf.countLive(start, end) : end - start;
    }
    return count;
  }

  /** The last leaf that may hold keys of a range; -1 when the range is empty. */
  #lastLeafOf(low: string, high: string | undefined): number {
    if (high === undefined) return this.#leaves.length - 1;
    return high <= low ? -1 : this.#leafOf(high);
  }

  #belongsIn(leaf: number, key: string): boolean {
    const firsts = this.#firsts;
    return firsts[leaf]! <= key && (leaf + 1 === firsts.length || key < firsts[leaf + 1]!);
  }

  /** The leaf in which a key is, or would be. */
  #leafOf(key: string): number {
    const firsts = this.#firsts;
    let low = 0;
    let high = firsts.length;
    while (high - low > 1) {
      const middle = (low + high) >> 1;
      if (firsts[middle]! <= key) low = middle;
      else high = middle;
    }
    return low;
  }

  /** Enlarges or splits the leaf that was just searched for `key`. */
  #makeSpace(leaf: KeyLeaf, key: string): void {
    const at = this.#leafAt;
    const { size } = leaf;
    const keyBytes = leaf.keyBytes(0, size);
    this.#sought = undefined;
    if (size < 2 || (size < splitKeysMin && keyBytes <= leafKeyBytesMax)) {
      this.#leaves[at] = leaf.packed(0, size, key.length);
      return;
    }
    // With keys inserted in ascending order, splitting in the middle would leave every leaf half full. So a key
    // appended at the very end starts a new leaf by itself, which is expected to fill up too.
    const isAppended = at === this.#leaves.length - 1 && ~this.#position === size;
    const cut = isAppended ? size : size >> 1;
    const expectedBytes = Math.min(leafKeyBytesMax, Math.ceil((keyBytes / size) * leafKeysMax));
    const left = isAppended ? leaf : leaf.packed(0, cut, 0);
    const right = isAppended ? new KeyLeaf(leafKeysMax, expectedBytes) : leaf.packed(cut, size, 0);
    this.#leaves.splice(at, 1, left, right);
    this.#firsts.splice(at + 1, 0, separator(leaf.key(cut - 1), isAppended ? key : leaf.key(cut)));
    this.#liveCounts.splice(at, 1, left.usage.keys, right.usage.keys);
  }
}

/** The position after the last key below `high`. */
function endOf(leaf: KeyLeaf, high: string | undefined): number {
  return high === undefined ? leaf.size : leaf.lowerBound(high);
}

/**
 * Returns the shortest prefix of `above` that is greater than `below`. The result is copied, because a substring would
 * keep its source string in memory.
 */
function separator(below: string, above: string): string {
  let shared = 0;
  while (shared < below.length && below.charCodeAt(shared) === above.charCodeAt(shared)) shared++;
  return Buffer.from(above.slice(0, shared + 1), "latin1").toString("latin1");
}
