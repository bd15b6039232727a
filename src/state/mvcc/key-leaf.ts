/**
 * A leaf of the key index: a few hundred sorted keys with their versions. They are packed into typed arrays, so the
 * garbage collector has no object to visit for a key with up to two versions and no lease.
 *
 * A key's data is stored in a slot. Slots are assigned in order of arrival and are not reused until the leaf is packed
 * again. A position is a key's rank in the leaf.
 */
import type { Revision } from "../../base/ids";
import type { Lease } from "../lease/lease-table";
import { KeyEntry, numbersPerVersion, type OlderVersions } from "./key-entry";
import { Usage } from "./usage";

export const leafKeysMax = 512;

/** The offsets of a slot's fields in `#numbers`. {@link KeyEntry} explains the fields. */
const mainAt = 0;
const sequenceAt = 1;
const createAt = 2;
const versionAt = 3;
const bytesAt = 4;
const olderBytesAt = 5;
const olderMainAt = 6;
const olderSequenceAt = 7;
const numbersPerSlot = 8;

/** Keys up to this length are copied in a loop, which is faster for them than a call into the runtime. */
const loopBytesMax = 128;
/**
 * After visiting this many keys, a walk decodes all keys of the leaf into one string. Taking substrings is cheaper than
 * decoding each key.
 */
const singleKeysMax = 16;

/** Up to this many bytes of removed keys never make a leaf sparse. */
const removedBytesMax = 16 * 1024;

export type Visit = (key: string, entry: KeyEntry) => boolean;

export class KeyLeaf {
  readonly usage = new Usage();
  /** The highest revision at which a key of this leaf was written or deleted. */
  newest: Revision = 0;
  size = 0;
  #slots = 0;
  /** The bytes in `#keys` whose keys were removed. */
  #removedBytes = 0;
  /** The slot of each position. */
  readonly #order: Uint16Array;
  /** The key of a slot is `#keys[#starts[slot] .. #starts[slot + 1])`. */
  readonly #starts: Uint32Array;
  readonly #keys: Buffer;
  readonly #numbers: Float64Array;
  /** These two arrays are indexed by slot. They are created on demand, because most leaves need neither. */
  #leases: (Lease | undefined)[] | undefined;
  #older: (OlderVersions | undefined)[] | undefined;

  constructor(slots: number, keyBytes: number) {
    this.#order = new Uint16Array(slots);
    this.#starts = new Uint32Array(slots + 1);
    this.#keys = Buffer.alloc(keyBytes);
    this.#numbers = new Float64Array(slots * numbersPerSlot);
  }

  /** The position of `key`. If it is absent, the bitwise complement of the position that it would get. */
  search(key: string, triesEndFirst = false): number {
    const keys = this.#keys;
    let low = 0;
    let high = this.size;
    // If both bounds share a prefix with `key`, so do all keys between them. Comparisons can skip that prefix.
    let lowShared = 0;
    let highShared = 0;
    for (let middle = triesEndFirst ? high - 1 : high >> 1; low < high; middle = (low + high) >> 1) {
      const slot = this.#order[middle]!;
      const start = this.#starts[slot]! | 0;
      const length = (this.#starts[slot + 1]! - start) | 0;
      const end = Math.min(length, key.length);
      let at = Math.min(lowShared, highShared);
      while (at < end && keys[start + at] === key.charCodeAt(at)) at++;
      const order = at < end ? keys[start + at]! - key.charCodeAt(at) : length - key.length;
      if (order === 0) return middle;
      if (order < 0) {
        low = middle + 1;
        lowShared = at;
      } else {
        high = middle;
        highShared = at;
      }
    }
    return ~low;
  }

  /** The first position whose key is not below `key`. */
  lowerBound(key: string): number {
    const position = this.search(key);
    return position < 0 ? ~position : position;
  }

  key(position: number): string {
    const slot = this.#order[position]!;
    return Buffer.prototype.latin1Slice.call(this.#keys, this.#starts[slot]!, this.#starts[slot + 1]!);
  }

  entry(position: number): KeyEntry {
    const slot = this.#order[position]!;
    const numbers = this.#numbers;
    const at = slot * numbersPerSlot;
    return new KeyEntry(
      numbers[at + mainAt]!,
      numbers[at + sequenceAt]!,
      numbers[at + createAt]!,
      numbers[at + versionAt]!,
      this.#leases?.[slot],
      numbers[at + bytesAt]!,
      numbers[at + olderBytesAt]!,
      numbers[at + olderMainAt]!,
      numbers[at + olderSequenceAt]!,
      this.#older?.[slot],
    );
  }

  /** Visits the positions [from, to). Returns false as soon as `visit` does. */
  walk(from: number, to: number, visit: Visit): boolean {
    const starts = this.#starts;
    let position = from;
    for (const end = Math.min(to, from + singleKeysMax); position < end; position++)
      if (!visit(this.key(position), this.entry(position))) return false;
    if (position >= to) return true;
    const text = Buffer.prototype.latin1Slice.call(this.#keys, 0, starts[this.#slots]!);
    for (; position < to; position++) {
      const slot = this.#order[position]!;
      if (!visit(text.slice(starts[slot]! | 0, starts[slot + 1]! | 0), this.entry(position))) return false;
    }
    return true;
  }

  /** The first position in [from, to) whose key was written or deleted after revision `since`; otherwise `to`. */
  firstChanged(from: number, to: number, since: Revision): number {
    const numbers = this.#numbers;
    const order = this.#order;
    let position = from;
    while (position < to && numbers[order[position]! * numbersPerSlot + mainAt]! <= since) position++;
    return position;
  }

  /** Number of keys at the positions [from, to) that are not deleted. */
  countLive(from: number, to: number): number {
    let count = 0;
    for (let position = from; position < to; position++)
      if (this.#numbers[this.#order[position]! * numbersPerSlot + sequenceAt]! > 0) count++;
    return count;
  }

  /** Number of keys at the positions [from, to) that existed at a revision. */
  countAt(from: number, to: number, revision: Revision): number {
    const numbers = this.#numbers;
    let count = 0;
    for (let position = from; position < to; position++) {
      const at = this.#order[position]! * numbersPerSlot;
      const isNewest = numbers[at + mainAt]! <= revision;
      if ((isNewest ? numbers[at + sequenceAt]! : this.entry(position).sequenceAt(revision)) > 0) count++;
    }
    return count;
  }

  /** Total length of the keys at the positions [from, to). */
  keyBytes(from: number, to: number): number {
    let bytes = 0;
    for (let position = from; position < to; position++) {
      const slot = this.#order[position]!;
      bytes += this.#starts[slot + 1]! - this.#starts[slot]!;
    }
    return bytes;
  }

  hasSpaceFor(keyBytes: number): boolean {
    return this.#slots < this.#order.length && this.#starts[this.#slots]! + keyBytes <= this.#keys.length;
  }

  /** Whether most of the memory is unused. */
  get isSparse(): boolean {
    if (this.#removedBytes > removedBytesMax && this.#removedBytes * 2 > this.#starts[this.#slots]!)
      return true;
    return this.size * 4 < this.#order.length && this.#order.length > leafKeysMax / 8;
  }

  /** Inserts a key without a version. {@link add} must follow. */
  insert(position: number, key: string): void {
    const slot = this.#slots++;
    const start = this.#starts[slot]! | 0;
    const keys = this.#keys;
    if (key.length > loopBytesMax) keys.write(key, start, "latin1");
    else for (let at = 0; at < key.length; at++) keys[start + at] = key.charCodeAt(at);
    this.#starts[slot + 1] = start + key.length;
    if (position < this.size) this.#order.copyWithin(position + 1, position, this.size);
    this.#order[position] = slot;
    this.size++;
  }

  /** Like {@link insert} at the end, for the key `source[from .. from + length)`. */
  append(source: Buffer, from: number, length: number): void {
    const slot = this.#slots++;
    const start = this.#starts[slot]! | 0;
    const keys = this.#keys;
    if (length > loopBytesMax) source.copy(keys, start, from, from + length);
    else for (let at = 0; at < length; at++) keys[start + at] = source[from + at]!;
    this.#starts[slot + 1] = start + length;
    this.#order[this.size++] = slot;
  }

  /** Adds a key's newest version. */
  add(
    position: number,
    main: Revision,
    sequence: number,
    create: Revision,
    version: number,
    lease: Lease | undefined,
    bytes: number,
  ): void {
    const slot = this.#order[position]!;
    const numbers = this.#numbers;
    const at = slot * numbersPerSlot;
    if (numbers[at + sequenceAt] !== 0) this.#retireNewest(slot);
    numbers[at + mainAt] = main;
    numbers[at + sequenceAt] = sequence;
    numbers[at + createAt] = create;
    numbers[at + versionAt] = version;
    numbers[at + bytesAt] = bytes;
    this.#setLease(slot, lease);
    this.usage.countVersion(sequence > 0, bytes, 1);
    if (main > this.newest) this.newest = main;
  }

  /** Makes the newest version an older one. */
  #retireNewest(slot: number): void {
    const numbers = this.#numbers;
    const at = slot * numbersPerSlot;
    const main = numbers[at + mainAt]!;
    const sequence = numbers[at + sequenceAt]!;
    const bytes = numbers[at + bytesAt]!;
    const older = this.#older?.[slot];
    if (older !== undefined) older.push(main, sequence, bytes);
    else if (numbers[at + olderSequenceAt] === 0) this.#setOnlyOlder(at, main, sequence);
    else {
      this.#setOlder(slot, [
        1,
        numbers[at + olderMainAt]!,
        numbers[at + olderSequenceAt]!,
        numbers[at + olderBytesAt]!,
        main,
        sequence,
        bytes,
      ]);
      this.#setOnlyOlder(at, 0, 0);
    }
    numbers[at + olderBytesAt]! += bytes;
    this.usage.countVersion(sequence > 0, bytes, -1);
    this.usage.countVersion(false, bytes, 1);
  }

  /** Removes a key's oldest version. If that is the only one, removes the key. */
  removeOldest(position: number): void {
    const slot = this.#order[position]!;
    const numbers = this.#numbers;
    const at = slot * numbersPerSlot;
    const older = this.#older?.[slot];
    if (older === undefined && numbers[at + olderSequenceAt] === 0) {
      this.usage.countVersion(numbers[at + sequenceAt]! > 0, numbers[at + bytesAt]!, -1);
      this.#setLease(slot, undefined);
      this.#removedBytes += this.#starts[slot + 1]! - this.#starts[slot]!;
      this.#order.copyWithin(position, position + 1, this.size--);
      return;
    }
    const bytes = older === undefined ? numbers[at + olderBytesAt]! : older[older[0]! + 2]!;
    numbers[at + olderBytesAt]! -= bytes;
    this.usage.countVersion(false, bytes, -1);
    if (older === undefined) return this.#setOnlyOlder(at, 0, 0);
    const start = older[0]! + numbersPerVersion;
    if (older.length - start === numbersPerVersion) {
      this.#setOnlyOlder(at, older[start]!, older[start + 1]!);
      this.#setOlder(slot, undefined);
    } else if (start > 64 && start * 2 > older.length) {
      older.splice(1, start - 1);
      older[0] = 1;
    } else older[0] = start;
  }

  #setOnlyOlder(at: number, main: Revision, sequence: number): void {
    this.#numbers[at + olderMainAt] = main;
    this.#numbers[at + olderSequenceAt] = sequence;
  }

  #setOlder(slot: number, older: OlderVersions | undefined): void {
    if (older !== undefined) this.#older ??= this.#newColumn();
    if (this.#older !== undefined) this.#older[slot] = older;
  }

  #setLease(slot: number, lease: Lease | undefined): void {
    if (lease !== undefined) this.#leases ??= this.#newColumn();
    if (this.#leases !== undefined) this.#leases[slot] = lease;
  }

  #newColumn(): undefined[] {
    return Array.from({ length: this.#order.length });
  }

  /**
   * Copies the keys at the positions [from, to) into a new leaf. The new leaf has spare slots, and space for at least
   * `spareBytes` more bytes of keys.
   */
  packed(from: number, to: number, spareBytes: number): KeyLeaf {
    const size = to - from;
    const slots = Math.min(leafKeysMax, Math.ceil(size * Math.SQRT2) + 4);
    const bytes = this.keyBytes(from, to);
    const growth = Math.min(2, slots / Math.max(1, size));
    const leaf = new KeyLeaf(slots, Math.ceil(bytes * growth) + spareBytes);
    for (let position = from; position < to; position++) {
      leaf.#take(this, this.#order[position]!);
      const entry = this.entry(position);
      leaf.usage.count(entry, 1);
      if (entry.main > leaf.newest) leaf.newest = entry.main;
    }
    return leaf;
  }

  #take(source: KeyLeaf, sourceSlot: number): void {
    const slot = this.#slots;
    const from = source.#starts[sourceSlot]! | 0;
    this.append(source.#keys, from, (source.#starts[sourceSlot + 1]! - from) | 0);
    for (let at = 0; at < numbersPerSlot; at++)
      this.#numbers[slot * numbersPerSlot + at] = source.#numbers[sourceSlot * numbersPerSlot + at]!;
    this.#setLease(slot, source.#leases?.[sourceSlot]);
    this.#setOlder(slot, source.#older?.[sourceSlot]);
  }
}
