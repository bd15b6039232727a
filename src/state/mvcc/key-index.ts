/**
 * The in-memory index of all keys. It maps each key to the database rows of its versions. It is a sorted array of
 * leaves, each with up to 512 sorted keys. Each leaf's key count is known, so counting a range takes microseconds even
 * with a million keys.
 */
import type { KeyEntry } from "./key-entry";
import { Usage } from "./usage";

const leafKeysMax = 512;

interface Leaf {
  readonly keys: string[];
  readonly entries: KeyEntry[];
  readonly usage: Usage;
  /** The highest revision at which a key of this leaf was written or deleted. */
  newest: number;
}

export class KeyIndex {
  readonly #leaves: Leaf[] = [{ keys: [], entries: [], usage: new Usage(), newest: 0 }];
  /**
   * Separator keys for the binary search: `#firsts[i]` is greater than all keys of leaf i - 1, and at most
   * the first key of leaf i. `#firsts[0]` is unused.
   */
  readonly #firsts: string[] = [""];
  /** Number of keys in each leaf that are not deleted. */
  readonly #liveCounts: number[] = [0];
  #size = 0;
  #live = 0;
  /** The cursor (leaf and slot) set by the last `find`. `insert`, `remove` and `adjustLive` act on the key there. */
  #leafAt = 0;
  #slotAt = 0;

  /** Number of keys in the index, including deleted keys that compaction has not removed yet. */
  get size(): number {
    return this.#size;
  }
  /** Number of keys whose newest version is not a tombstone. */
  get live(): number {
    return this.#live;
  }

  /** Returns the entry of a key. `insert`, `remove` and `adjustLive` then work on this key. */
  find(key: string): KeyEntry | undefined {
    // Check the key of the previous `find` first. A txn often looks up one key twice: to compare it, then to put it.
    const last = this.#leaves[this.#leafAt];
    if (last !== undefined && this.#slotAt < last.keys.length && last.keys[this.#slotAt] === key)
      return last.entries[this.#slotAt];
    // Keys that are written together often lie in the same leaf.
    if (last === undefined || !this.#belongsIn(this.#leafAt, key)) this.#leafAt = this.#leafOf(key);
    const leaf = this.#leaves[this.#leafAt]!;
    this.#slotAt = lowerBound(leaf.keys, key);
    return leaf.keys[this.#slotAt] === key ? leaf.entries[this.#slotAt] : undefined;
  }

  /** Adds the key that `find` has just looked for and not found. */
  insert(key: string, entry: KeyEntry): void {
    const leaf = this.#leaves[this.#leafAt]!;
    if (this.#slotAt === leaf.keys.length) {
      leaf.keys.push(key);
      leaf.entries.push(entry);
    } else {
      leaf.keys.splice(this.#slotAt, 0, key);
      leaf.entries.splice(this.#slotAt, 0, entry);
    }
    this.#size++;
    leaf.usage.count(entry, 1);
    if (entry.main > leaf.newest) leaf.newest = entry.main;
    if (entry.live) this.adjustLive(1);
    if (leaf.keys.length > leafKeysMax) this.#split(leaf);
  }

  /** Removes the key that `find` has just found. The key's newest version must be a tombstone. */
  remove(): void {
    const leaf = this.#leaves[this.#leafAt]!;
    leaf.usage.count(leaf.entries[this.#slotAt]!, -1);
    leaf.keys.splice(this.#slotAt, 1);
    leaf.entries.splice(this.#slotAt, 1);
    this.#size--;
    if (leaf.keys.length === 0 && this.#leaves.length > 1) {
      this.#leaves.splice(this.#leafAt, 1);
      this.#firsts.splice(this.#leafAt, 1);
      this.#liveCounts.splice(this.#leafAt, 1);
    }
  }

  /** Updates the counts of live keys after the key last passed to `find` was created (1) or deleted (-1). */
  adjustLive(by: 1 | -1): void {
    this.#liveCounts[this.#leafAt]! += by;
    this.#live += by;
  }

  /**
   * Adds an entry to its leaf's statistics (`sign` 1), or subtracts it (`sign` -1). Call this with -1 before changing
   * the entry that `find` returned, and with 1 afterwards.
   */
  account(entry: KeyEntry, sign: 1 | -1): void {
    const leaf = this.#leaves[this.#leafAt]!;
    leaf.usage.count(entry, sign);
    if (entry.main > leaf.newest) leaf.newest = entry.main;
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
        const end = high === undefined ? leaf.keys.length : lowerBound(leaf.keys, high);
        for (let slot = lowerBound(leaf.keys, low); slot < end; slot++)
          newest = Math.max(newest, leaf.entries[slot]!.main);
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
      const { keys, entries, usage } = this.#leaves[at]!;
      const start = at === first ? lowerBound(keys, low) : 0;
      const end = at === last && high !== undefined ? lowerBound(keys, high) : keys.length;
      if (start === 0 && end === keys.length) total.add(usage);
      else for (let slot = start; slot < end; slot++) total.count(entries[slot]!, 1);
    }
    return total;
  }

  /** Number of keys in [low, high) that are not deleted. Without `high` the range has no end. */
  countLive(low: string, high: string | undefined): number {
    return this.#count(low, high, true);
  }

  /** Number of keys in [low, high), including deleted ones. This is how many keys {@link walk} would visit. */
  countEntries(low: string, high: string | undefined): number {
    return this.#count(low, high, false);
  }

  /**
   * Visits the keys in [low, high) in order until `visit` returns false. `visit` must not change the index.
   */
  walk(low: string, high: string | undefined, visit: (key: string, entry: KeyEntry) => boolean): void {
    this.walkChanged(low, high, -1, visit);
  }

  /** Like {@link walk}, but skips leaves in which nothing was written after the revision `since`. */
  walkChanged(
    low: string,
    high: string | undefined,
    since: number,
    visit: (key: string, entry: KeyEntry) => boolean,
  ): void {
    const last = this.#lastLeafOf(low, high);
    let at = this.#leafOf(low);
    for (let slot = lowerBound(this.#leaves[at]!.keys, low); at <= last; at++, slot = 0) {
      const { keys, entries, newest } = this.#leaves[at]!;
      if (newest <= since) continue;
      const end = at === last && high !== undefined ? lowerBound(keys, high) : keys.length;
      for (; slot < end; slot++) if (!visit(keys[slot]!, entries[slot]!)) return;
    }
  }

  /**
   * Like {@link walk}, but skips leaves that contain only deleted keys. Deleted keys stay in the index until physical
   * compaction, so this keeps reads fast after a large delete. `visit` still gets the deleted keys of other leaves.
   */
  walkLive(low: string, high: string | undefined, visit: (key: string, entry: KeyEntry) => boolean): void {
    const last = this.#lastLeafOf(low, high);
    let at = this.#leafOf(low);
    for (let slot = lowerBound(this.#leaves[at]!.keys, low); at <= last; at++, slot = 0) {
      if (this.#liveCounts[at] === 0) continue;
      const { keys, entries } = this.#leaves[at]!;
      const end = at === last && high !== undefined ? lowerBound(keys, high) : keys.length;
      for (; slot < end; slot++) if (!visit(keys[slot]!, entries[slot]!)) return;
    }
  }

  #count(low: string, high: string | undefined, live: boolean): number {
    const first = this.#leafOf(low);
    const last = this.#lastLeafOf(low, high);
    if (last < first) return 0;
    let count = 0;
    // Leaves between the first and the last lie fully inside the range, so their totals are used.
    for (let at = first + 1; at < last; at++)
      count += live ? this.#liveCounts[at]! : this.#leaves[at]!.keys.length;
    for (const at of first === last ? [first] : [first, last]) {
      const { keys, entries } = this.#leaves[at]!;
      const start = at === first ? lowerBound(keys, low) : 0;
      const end = at === last && high !== undefined ? lowerBound(keys, high) : keys.length;
      if (start === 0 && end === keys.length) count += live ? this.#liveCounts[at]! : keys.length;
      else if (!live) count += end - start;
      else for (let slot = start; slot < end; slot++) if (entries[slot]!.sequence > 0) count++;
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

  #split(leaf: Leaf): void {
    // With keys inserted in ascending order, splitting in the middle would leave every leaf half full. So a key
    // appended at the very end starts a new leaf by itself.
    const last = this.#leafAt === this.#leaves.length - 1 && this.#slotAt === leaf.keys.length - 1;
    const cut = last ? leaf.keys.length - 1 : leaf.keys.length >> 1;
    const right: Leaf = {
      keys: leaf.keys.splice(cut),
      entries: leaf.entries.splice(cut),
      usage: new Usage(),
      newest: 0,
    };
    for (const half of [leaf, right])
      half.newest = half.entries.reduce((newest, { main }) => Math.max(newest, main), 0);
    for (const entry of right.entries) {
      leaf.usage.count(entry, -1);
      right.usage.count(entry, 1);
    }
    const live = right.usage.keys;
    this.#leaves.splice(this.#leafAt + 1, 0, right);
    this.#firsts.splice(this.#leafAt + 1, 0, right.keys[0]!);
    this.#liveCounts.splice(this.#leafAt + 1, 0, live);
    this.#liveCounts[this.#leafAt]! -= live;
  }
}

/** The first position whose key is not below `key`. */
function lowerBound(keys: readonly string[], key: string): number {
  let low = 0;
  let high = keys.length;
  while (low < high) {
    const middle = (low + high) >> 1;
    if (keys[middle]! < key) low = middle + 1;
    else high = middle;
  }
  return low;
}
