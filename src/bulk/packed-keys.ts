/** Lists of keys and values that need no object per key. */
import { randomInt } from "node:crypto";
import { PackedRecords } from "./packed-records";

export interface KeyAndValue {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** A record is the length of the key, the key and the value. */
const keyStart = 4;

export class PackedKeys implements Iterable<KeyAndValue> {
  constructor(readonly records = new PackedRecords()) {}

  get length(): number {
    return this.records.length;
  }

  push(key: Uint8Array, value: Uint8Array): void {
    const record = this.records.append(keyStart + key.length + value.length);
    new DataView(record.buffer).setUint32(record.byteOffset, key.length);
    record.set(key, keyStart);
    record.set(value, keyStart + key.length);
  }

  /** Returns views of the records, or undefined if the index is out of range. */
  get(index: number): KeyAndValue | undefined {
    if (index < 0 || index >= this.length) return undefined;
    const record = this.records.get(index);
    const keyEnd = keyStart + new DataView(record.buffer).getUint32(record.byteOffset);
    return { key: record.subarray(keyStart, keyEnd), value: record.subarray(keyEnd) };
  }

  *[Symbol.iterator](): Generator<KeyAndValue, void> {
    for (let index = 0; index < this.length; index++) yield this.get(index)!;
  }
}

/** Keeps the keys of a list unique. It is a hash table of fixed size, because growing one would block the event loop. */
export class UniqueKeys {
  readonly list = new PackedKeys();
  /** Each slot is empty (0), or has a key's index in `list` plus one. */
  readonly #slots: Uint32Array;
  /** The hash of each key in `list`. */
  readonly #hashes: Uint32Array;
  /** Random, so that nobody can choose keys that collide. */
  readonly #seed = randomInt(2 ** 31);

  constructor(private readonly keysMax: number) {
    this.#slots = new Uint32Array(2 * keysMax + 1);
    this.#hashes = new Uint32Array(keysMax);
  }

  /** Appends a key to the list. If the list already has it, returns its index instead. */
  add(key: Uint8Array, value: Uint8Array): number | "added" | "full" {
    const hash = Bun.hash.xxHash32(key, this.#seed);
    let slot = hash % this.#slots.length;
    for (; this.#slots[slot] !== 0; slot = (slot + 1) % this.#slots.length) {
      const index = this.#slots[slot]! - 1;
      if (this.#hashes[index] === hash && Buffer.compare(this.list.get(index)!.key, key) === 0) return index;
    }
    if (this.list.length === this.keysMax) return "full";
    this.#hashes[this.list.length] = hash;
    this.list.push(key, value);
    this.#slots[slot] = this.list.length;
    return "added";
  }
}
