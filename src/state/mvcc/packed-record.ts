/**
 * A record whose value is still compressed. Deferring decompression lets a large read decompress directly into its
 * response, and lets a watcher skip the records that it does not want. `row-codec.ts` describes the payload.
 */
import { decompress, type Dictionary } from "../../base/compression/lz77";
import { DamagedStateError } from "../database/damage";

/** The offset of the head in a payload. */
export const headAt = 7;

/** A packed record references its dictionary, so it stays valid after its row is deleted or its database is closed. */
export class PackedRecord {
  readonly #sequence: number;
  readonly #start: number;
  readonly #dictionary: Dictionary;
  readonly #noteDamage: (error: DamagedStateError) => unknown;

  /** The payload begins at `start` of `stored`, whose checksum was verified. */
  constructor(
    sequence: number,
    /** The length of the uncompressed record. */
    readonly length: number,
    readonly stored: Uint8Array,
    start: number,
    dictionary: Dictionary,
    noteDamage: (error: DamagedStateError) => unknown,
  ) {
    this.#sequence = sequence;
    this.#start = start;
    this.#dictionary = dictionary;
    this.#noteDamage = noteDamage;
  }

  /**
   * The offset in `stored` of the record's outline: all fields except the value, in a form that `parseRecord` can read.
   */
  get outlineAt(): number {
    return this.#start + headAt;
  }

  /**
   * Returns the record in a shared buffer. Copy it before anything else is compressed or decompressed.
   * @throws {DamagedStateError}
   */
  borrow(): Uint8Array {
    const { stored, length, outlineAt } = this;
    const headBytes = readNumber(stored, this.#start + 4, 2);
    const tailBytes = readNumber(stored, this.#start + 6, 1);
    const tailAt = outlineAt + headBytes;
    const valueBytes = length - headBytes - tailBytes;
    const record = decompress(
      stored,
      tailAt + tailBytes + 1,
      this.#dictionary,
      valueBytes,
      headBytes,
      tailBytes,
    );
    if (record === undefined) throw this.#damaged("cannot be decompressed");
    copyBytes(stored, outlineAt, record, 0, headBytes);
    copyBytes(stored, tailAt, record, length - tailBytes, tailBytes);
    // The row's checksum covers only the compressed bytes, so it cannot detect that the wrong dictionary was used.
    if (Bun.hash.crc32(record) !== readNumber(stored, this.#start, 4))
      throw this.#damaged("does not match its checksum after decompression");
    return record;
  }

  #damaged(what: string): DamagedStateError {
    const error = new DamagedStateError(`row ${this.#sequence} ${what}`);
    this.#noteDamage(error);
    return error;
  }
}

export type LazyRecord = Uint8Array | PackedRecord;

/** Cheaper than `instanceof`, which would search the prototypes of every small record. */
export function isPacked(record: LazyRecord): record is PackedRecord {
  return !ArrayBuffer.isView(record);
}

/** Returns the bytes of a record, which the caller may keep. @throws {DamagedStateError} */
export function unpack(record: LazyRecord): Uint8Array {
  return isPacked(record) ? record.borrow().slice() : record;
}

/** Writes `record.length` bytes to `target`. @throws {DamagedStateError} */
export function unpackInto(target: Uint8Array, at: number, record: LazyRecord): void {
  target.set(isPacked(record) ? record.borrow() : record, at);
}

export function readNumber(bytes: Uint8Array, at: number, length: number): number {
  let value = 0;
  for (let i = 0; i < length; i++) value |= bytes[at + i]! << (8 * i);
  return value >>> 0;
}

/** For a few dozen bytes this is faster than `set` with a `subarray`. */
export function copyBytes(
  source: Uint8Array,
  from: number,
  target: Uint8Array,
  to: number,
  length: number,
): void {
  for (let i = 0; i < length; i++) target[to + i] = source[from + i]!;
}
