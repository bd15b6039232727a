/** Builds a compression dictionary from sample values. */
import { dictionaryBytesMax, gramBytes, gramHash } from "../../base/compression/lz77";

/**
 * Bytes enter a dictionary only if this many samples, which belong to different keys, have them in common. So a secret
 * that is stored under one or two keys is never copied into a dictionary.
 */
const sharingSamplesMin = 3;
export const samplesBytesMax = 384 * 1024;
const tableBits = 19;
/** Samples are copied in pieces of this size. */
const pieceBytes = 128;
/** A piece is added only if it has at least this many shared grams that are not in the dictionary yet. */
const newGramsMin = 12;

/**
 * Copies those pieces of the samples that add shared content. Other bytes in a piece become zeros, which keeps the
 * fields after them aligned. The samples must not exceed {@link samplesBytesMax} together. Yields after each sample.
 */
export function* trainDictionary(samples: readonly Uint8Array[]): Generator<void, Uint8Array> {
  const grams = new Grams(Buffer.concat(samples));
  let from = 0;
  for (const { length } of samples) {
    grams.count(from, (from += length));
    yield;
  }
  const dictionary = new Uint8Array(dictionaryBytesMax);
  let written = 0;
  from = 0;
  for (const { length } of samples) {
    written = grams.copyShared(from, (from += length), dictionary, written);
    yield;
  }
  return dictionary.slice(0, written);
}

/** A gram is a run of `gramBytes` bytes. It is identified by the position of its first occurrence. */
class Grams {
  readonly #words: DataView;
  /**
   * A hash table that stores each gram's position plus one; 0 marks an empty slot. Lookups compare the bytes, so a hash
   * collision never makes unique bytes count as shared.
   */
  readonly #table = new Int32Array(2 ** tableBits);
  /** Identifies the n-gram that starts at each byte offset of the samples. */
  readonly #gramAt: Int32Array;
  /**
   * These three arrays are indexed by gram. They hold the end offset of the last sample that contains the gram, the
   * number of samples that contain it, and whether it was copied to the dictionary.
   */
  readonly #lastSample: Int32Array;
  readonly #samples: Uint8Array;
  readonly #isCopied: Uint8Array;

  constructor(private readonly bytes: Uint8Array) {
    if (bytes.length > samplesBytesMax) throw new RangeError("the samples are too large");
    this.#words = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    this.#gramAt = new Int32Array(bytes.length);
    this.#lastSample = new Int32Array(bytes.length);
    this.#samples = new Uint8Array(bytes.length);
    this.#isCopied = new Uint8Array(bytes.length);
  }

  /** Counts the grams of the sample at [from, to). */
  count(from: number, to: number): void {
    let gram = 0;
    for (let at = from | 0; at + gramBytes <= to; at = (at + 1) | 0) {
      gram = this.#find(at, this.#gramAt[gram + 1]! | 0) | 0;
      this.#gramAt[at] = gram;
      if (this.#lastSample[gram] === to) continue;
      this.#lastSample[gram] = to;
      if (this.#samples[gram]! < sharingSamplesMin) this.#samples[gram]!++;
    }
  }

  /**
   * Returns the gram that starts at `at`, and adds it to the table if it is new. Samples repeat long runs of bytes, so
   * the caller can usually predict the result. A correct `guess` avoids the table lookup, which tends to miss the CPU cache.
   */
  #find(at: number, guess: number): number {
    const words = this.#words;
    const low = words.getInt32(at, true);
    const high = words.getInt32(at + 4, true);
    // 0 means that there is no prediction, because `#gramAt` is initially filled with zeros.
    if (guess > 0 && words.getInt32(guess, true) === low && words.getInt32(guess + 4, true) === high)
      return guess;
    const home = gramHash(low, high) >>> (32 - tableBits);
    // The search is bounded, because a client could choose values whose hashes collide.
    for (let tries = 0; tries < 16; tries++) {
      const slot = (home + tries) & (2 ** tableBits - 1);
      const gram = this.#table[slot]! - 1;
      if (gram < 0) {
        this.#table[slot] = at + 1;
        break;
      }
      if (words.getInt32(gram, true) === low && words.getInt32(gram + 4, true) === high) return gram;
    }
    return at;
  }

  /** Appends the useful pieces of the sample at [from, to) to `target` at `offset`. Returns the new offset. */
  copyShared(from: number, to: number, target: Uint8Array, offset: number): number {
    const gramsEnd = to - gramBytes + 1;
    let written = offset;
    let sharedEnd = 0;
    for (let piece = from; piece < to && written + pieceBytes <= target.length; piece += pieceBytes) {
      const end = Math.min(piece + pieceBytes, to);
      let added = 0;
      for (let at = piece; at < end; at++) {
        const gram = this.#gramAt[at]!;
        if (at < gramsEnd && this.#samples[gram] === sharingSamplesMin) {
          sharedEnd = at + gramBytes;
          added += 1 - this.#isCopied[gram]!;
        }
        target[written + at - piece] = at < sharedEnd ? this.bytes[at]! : 0;
      }
      if (added < newGramsMin) continue;
      for (let at = piece; at < Math.min(end, gramsEnd); at++) this.#isCopied[this.#gramAt[at]!] = 1;
      written += end - piece;
    }
    return written;
  }
}
