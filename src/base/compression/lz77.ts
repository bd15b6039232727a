/**
 * Compresses one value against a dictionary, in a few microseconds. The runtime's zstd loads its dictionary again for
 * every call, which alone takes longer than a whole put. The output depends only on the input and the dictionary.
 *
 * The compressed form is a list of sequences. Each copies literals and then a match:
 *
 *     token       source << 6 | number of literals; 63 means that the number follows in 3 bytes
 *     literals
 *     length      1 byte, the length of the match minus 4; absent if the source is `end`
 *     position    2 bytes: the distance back for `earlier`, the offset for `dictionary`; absent otherwise
 *
 * If bytes follow the literals of an `end` sequence, they encode a run of lowercase hexadecimal digits, which are
 * common in digests and ids. The first byte is the number of digits divided by 8. Each further byte holds two digits.
 *
 * Numbers are little-endian. This format is stored in databases and must not change.
 *
 * Positions and lengths are truncated with `| 0` wherever they are computed. That never changes a value, but proves to
 * the AOT compiler that it is a 32-bit integer. Otherwise it would use floating-point arithmetic, at half the speed.
 */

/** The longest value that can be compressed. Compressing a value of this size takes about 10 ms. */
export const plainBytesMax = 2 * 1024 ** 2;
export const dictionaryBytesMax = 65_536;

/** The match repeats earlier bytes of the value. */
const earlierSource = 0;
const dictionarySource = 1;
/** The match continues the last dictionary match, after a field that differs but has the same length. */
const alignedSource = 2;
const endSource = 3;
const manyLiterals = 63;
const matchBytesMin = 4;
const matchBytesMax = matchBytesMin + 255;
const distanceMax = 65_535;
/** Matches are found by hashing a "gram", a sequence of this many bytes. Shorter matches save almost nothing. */
export const gramBytes = 8;
const dictionaryHashBits = 15;
const earlierHashBits = 12;
/** Hexadecimal digits are packed in groups of 8, if there are at least this many. */
const hexBytesMin = 24;
const hexBytesMax = 8 * 255;
/** Bytes are read and copied in words, up to this far beyond the end of the data. */
const paddingBytes = 32;

/**
 * With fixed buffers, the compiler can drop most checks, and no `DataView` has to be created for each value. Pages
 * that are never touched use no memory.
 */
const input = new Uint8Array(plainBytesMax + paddingBytes);
const inputWords = new DataView(input.buffer);
const output = new Uint8Array(plainBytesMax + paddingBytes);
const outputBuffer = output.buffer;
const outputWords = new DataView(outputBuffer);
/**
 * A hash table that maps each gram to its last position in the current value, plus `earlierBase`. Raising the base
 * invalidates all entries, so the table need not be cleared for each value.
 */
const earlier = new Int32Array(2 ** earlierHashBits);
let earlierBase = 1;

/** Hashes the two little-endian words of a gram. Use the high bits of the result. */
export function gramHash(low: number, high: number): number {
  return Math.imul(Math.imul(low, 0x2545f491) ^ high, 0x9e3779b1 | 0);
}

export class Dictionary {
  readonly length: number;
  readonly words: DataView;
  #positions: Uint16Array | undefined;

  constructor(bytes: Uint8Array) {
    if (bytes.length > dictionaryBytesMax) throw new RangeError("a dictionary must not exceed 64 KiB");
    const padded = new Uint8Array(bytes.length + paddingBytes);
    padded.set(bytes);
    this.length = bytes.length;
    this.words = new DataView(padded.buffer);
  }

  /** The first position of each gram, by its hash. Only compression needs it. */
  get positions(): Uint16Array {
    if (this.#positions !== undefined) return this.#positions;
    const { words } = this;
    const positions = new Uint16Array(2 ** dictionaryHashBits);
    for (let at = this.length - gramBytes; at >= 0; at--) {
      const hash = gramHash(words.getInt32(at, true), words.getInt32(at + 4, true));
      positions[hash >>> (32 - dictionaryHashBits)] = at;
    }
    return (this.#positions = positions);
  }
}

export const emptyDictionary = new Dictionary(new Uint8Array(0));

/** Returns the length of the match between the input at `at` and `words` at `from`, up to `bytesMax`. */
function matchLength(at: number, words: DataView, from: number, bytesMax: number): number {
  let length = 0;
  while (length < bytesMax) {
    const low = inputWords.getInt32((at + length) | 0, true) ^ words.getInt32((from + length) | 0, true);
    if (low !== 0) {
      length = (length + ((31 - Math.clz32(low & -low)) >> 3)) | 0;
      break;
    }
    length = (length + 4) | 0;
  }
  return (length < bytesMax ? length : bytesMax) | 0;
}

/** Copies to the output, and may write up to 15 bytes too many. */
function copy(words: DataView, from: number, to: number, length: number): void {
  for (let done = 0; done < length; done = (done + 16) | 0) {
    const source = (from + done) | 0;
    const target = (to + done) | 0;
    outputWords.setInt32(target, words.getInt32(source, true), true);
    outputWords.setInt32((target + 4) | 0, words.getInt32((source + 4) | 0, true), true);
    outputWords.setInt32((target + 8) | 0, words.getInt32((source + 8) | 0, true), true);
    outputWords.setInt32((target + 12) | 0, words.getInt32((source + 12) | 0, true), true);
  }
}

/** Whether all four bytes of a word are 0-9 or a-f. Adding 0x80 - x sets the high bit of each byte that is >= x. */
function isHex(word: number): boolean {
  const low = word & 0x7f7f7f7f;
  const digits = (low + 0x50505050) & ~(low + 0x46464646);
  const letters = (low + 0x1f1f1f1f) & ~(low + 0x19191919);
  return (~((digits | letters) & ~word) & 0x80808080) === 0;
}

/** The number of hexadecimal digits at `at` of the input, in whole groups. */
function hexLength(at: number, to: number): number {
  const end = (Math.min(to, at + hexBytesMax) - 8) | 0;
  let next = at;
  while (next <= end && isHex(inputWords.getInt32(next, true)) && isHex(inputWords.getInt32(next + 4, true)))
    next = (next + 8) | 0;
  return (next - at) | 0;
}

/**
 * Packs each group of 8 hex digits into 4 bytes. Byte i has digit i in its low nibble and digit i + 4 in its high
 * nibble.
 */
function packHex(from: number, length: number, to: number): void {
  for (let done = 0; done < length; done += 8) {
    const low = nibblesOf(inputWords.getInt32(from + done, true));
    const high = nibblesOf(inputWords.getInt32(from + done + 4, true));
    outputWords.setInt32(to + (done >> 1), low | (high << 4), true);
  }
}

function unpackHex(from: number, length: number, to: number): void {
  for (let done = 0; done < length; done += 8) {
    const packed = inputWords.getInt32(from + (done >> 1), true);
    outputWords.setInt32(to + done, digitsOf(packed & 0x0f0f0f0f), true);
    outputWords.setInt32(to + done + 4, digitsOf((packed >> 4) & 0x0f0f0f0f), true);
  }
}

function nibblesOf(digits: number): number {
  return ((digits & 0x0f0f0f0f) + Math.imul((digits >> 6) & 0x01010101, 9)) | 0;
}

function digitsOf(nibbles: number): number {
  return (nibbles + 0x30303030 + Math.imul(((nibbles + 0x06060606) >> 4) & 0x01010101, 39)) | 0;
}

/** Writes a token and the literals `input[from, end)` at `to`, and returns the position after them. */
function writeLiterals(source: number, from: number, end: number, to: number): number {
  const count = (end - from) | 0;
  let at = to + 1;
  if (count < manyLiterals) output[to] = (source << 6) | count;
  else {
    outputWords.setInt32(to, (count << 8) | (source << 6) | manyLiterals, true);
    at += 3;
  }
  copy(inputWords, from, at | 0, count);
  return (at + count) | 0;
}

/** The maximum size of a sequence, not counting its literals. */
const sequenceBytesMax = 7;

/**
 * Compresses `bytes[from, to)`. Returns undefined if the result would exceed about `bytesMax`, or if `bytes` is longer
 * than {@link plainBytesMax}. The result is valid until the next call of a function in this file.
 */
export function compress(
  bytes: Uint8Array,
  from: number,
  to: number,
  dictionary: Dictionary,
  bytesMax: number,
): Uint8Array | undefined {
  if (bytes.length > plainBytesMax) return undefined;
  input.set(bytes);
  if (earlierBase > 2 ** 30) {
    earlier.fill(0);
    earlierBase = 1;
  }
  const base = earlierBase | 0;
  earlierBase += to;
  const length = compressInput(from | 0, to | 0, dictionary, base, Math.min(bytesMax, plainBytesMax) | 0);
  return length < 0 ? undefined : output.subarray(0, length);
}

function compressInput(
  from: number,
  to: number,
  dictionary: Dictionary,
  base: number,
  bytesMax: number,
): number {
  const { words, positions } = dictionary;
  const dictionaryBytes = dictionary.length | 0;
  let written = 0;
  let literalsAt = from;
  /** Adding `shift` to an input position gives the dictionary position of an aligned match. */
  let shift = -from | 0;
  let misses = 0;
  for (let at = from; at + gramBytes <= to;) {
    const low = inputWords.getInt32(at, true);
    const high = inputWords.getInt32(at + 4, true);
    const hash = gramHash(low, high);
    const room = Math.min((to - at) | 0, matchBytesMax);
    let source = alignedSource;
    let position = (at + shift) | 0;
    let length = 0;
    if (position < dictionaryBytes && words.getInt32(position, true) === low)
      length = matchLength(at, words, position, Math.min(room, (dictionaryBytes - position) | 0));
    if (length < 16) {
      const found = positions[hash >>> (32 - dictionaryHashBits)]! | 0;
      if (words.getInt32(found, true) === low) {
        const foundBytes = matchLength(at, words, found, Math.min(room, (dictionaryBytes - found) | 0));
        if (foundBytes > length + 2) {
          source = dictionarySource;
          position = found;
          length = foundBytes;
        }
      }
      const slot = hash >>> (32 - earlierHashBits);
      const before = (earlier[slot]! - base) | 0;
      earlier[slot] = at + base;
      if (before >= from && at - before <= distanceMax && inputWords.getInt32(before, true) === low) {
        const foundBytes = matchLength(at, inputWords, before, room);
        if (foundBytes > length + 2) {
          source = earlierSource;
          position = before;
          length = foundBytes;
        }
      }
    }
    if (length < matchBytesMin) {
      const digits = isHex(low) && isHex(high) ? hexLength(at, to) : 0;
      if (digits < hexBytesMin) {
        // Skip further ahead the longer nothing matches, so that incompressible data costs little time.
        at = (at + 2 + (misses >> 2)) | 0;
        misses = (misses + 1) | 0;
        continue;
      }
      if (written + at - literalsAt + (digits >> 1) + sequenceBytesMax > bytesMax) return -1;
      written = writeLiterals(endSource, literalsAt, at, written);
      output[written] = digits >> 3;
      packHex(at, digits, (written + 1) | 0);
      written = (written + 1 + (digits >> 1)) | 0;
      literalsAt = at = (at + digits) | 0;
      misses = 0;
      continue;
    }
    const matched = source === earlierSource ? inputWords : words;
    const lowest = source === earlierSource ? from : 0;
    while (
      at > literalsAt &&
      position > lowest &&
      length < matchBytesMax &&
      input[at - 1] === matched.getUint8(position - 1)
    ) {
      at = (at - 1) | 0;
      position = (position - 1) | 0;
      length = (length + 1) | 0;
    }
    if (written + at - literalsAt + sequenceBytesMax > bytesMax) return -1;
    written = writeLiterals(source, literalsAt, at, written);
    output[written] = length - matchBytesMin;
    written = (written + 1) | 0;
    if (source !== alignedSource) {
      outputWords.setUint16(written, source === earlierSource ? at - position : position, true);
      written = (written + 2) | 0;
    }
    if (source === dictionarySource) shift = (position - at) | 0;
    at = (at + length) | 0;
    literalsAt = at;
    misses = 0;
  }
  if (written + to - literalsAt + sequenceBytesMax > bytesMax) return -1;
  return writeLiterals(endSource, literalsAt, to, written);
}

/**
 * Decompresses `bytes`, starting at `from`. Returns undefined unless the input is well-formed and yields exactly
 * `plainBytes` bytes; no more than that is ever produced. The result has `headBytes` of space before the data and
 * `tailBytes` after it, which the caller must fill. The result is valid until the next call of a function in this file.
 */
export function decompress(
  bytes: Uint8Array,
  from: number,
  dictionary: Dictionary,
  plainBytes: number,
  headBytes = 0,
  tailBytes = 0,
): Uint8Array | undefined {
  const allBytes = headBytes + plainBytes + tailBytes;
  if (bytes.length > plainBytesMax || !(plainBytes >= 0 && allBytes <= plainBytesMax)) return undefined;
  input.set(bytes);
  return decompressInput(from | 0, bytes.length | 0, dictionary, headBytes | 0, (headBytes + plainBytes) | 0)
    ? new Uint8Array(outputBuffer, 0, allBytes)
    : undefined;
}

/** Writes to `output[start, end)`. */
function decompressInput(
  from: number,
  to: number,
  dictionary: Dictionary,
  start: number,
  end: number,
): boolean {
  const { words } = dictionary;
  const dictionaryBytes = dictionary.length | 0;
  let written = start;
  let shift = -start | 0;
  for (let at = from; at < to;) {
    const token = input[at]! | 0;
    const source = token >> 6;
    let literals = token & manyLiterals;
    if (literals === manyLiterals) {
      literals = inputWords.getInt32(at, true) >>> 8;
      at = (at + 3) | 0;
    }
    at = (at + 1) | 0;
    if (at + literals > to || written + literals > end) return false;
    copy(inputWords, at, written, literals);
    at = (at + literals) | 0;
    written = (written + literals) | 0;
    if (source === endSource) {
      if (at === to) return written === end;
      const digits = input[at]! << 3;
      at = (at + 1) | 0;
      if (at + (digits >> 1) > to || written + digits > end) return false;
      unpackHex(at, digits, written);
      at = (at + (digits >> 1)) | 0;
      written = (written + digits) | 0;
      continue;
    }
    const length = (input[at]! + matchBytesMin) | 0;
    at = (at + 1) | 0;
    if (written + length > end) return false;
    if (source === earlierSource) {
      const distance = inputWords.getUint16(at, true) | 0;
      at = (at + 2) | 0;
      if (distance === 0 || distance > written - start) return false;
      // The source may overlap the target. Copying by words is safe only if each word is fully written before it is
      // read.
      if (distance >= 4) copy(outputWords, (written - distance) | 0, written, length);
      else for (let i = written; i < written + length; i++) output[i] = output[i - distance]!;
    } else {
      if (source === dictionarySource) {
        shift = (inputWords.getUint16(at, true) - written) | 0;
        at = (at + 2) | 0;
      }
      if (written + shift + length > dictionaryBytes) return false;
      copy(words, (written + shift) | 0, written, length);
    }
    written = (written + length) | 0;
  }
  return false;
}
