/**
 * CRC-32C (Castagnoli), the checksum in etcd's HashKV. Where a checksum need not match etcd's, Keelson uses the
 * runtime's built-in CRC-32, which is five times faster; see `state/mvcc/revision-rows.ts`.
 */

/** Sixteen tables of 256 entries in one array. Table k gives the checksum of a byte followed by k zero bytes. */
const tables = new Int32Array(16 * 256);
fillTables();

/**
 * Shorter arrays are read without a `DataView`, because creating one would make the runtime move their bytes off the
 * garbage-collected heap.
 */
const wordwiseBytesMin = 1_024;

function fillTables(): void {
  for (let byte = 0; byte < 256; byte++) {
    let crc = byte;
    for (let bit = 0; bit < 8; bit++) crc = crc & 1 ? (crc >>> 1) ^ 0x82f63b78 : crc >>> 1;
    tables[byte] = crc;
  }
  for (let table = 1; table < 16; table++) {
    for (let byte = 0; byte < 256; byte++) {
      const before = tables[(table - 1) * 256 + byte]!;
      tables[table * 256 + byte] = tables[before & 0xff]! ^ (before >>> 8);
    }
  }
}

/**
 * The CRC-32C of `bytes` as an unsigned number. To checksum data in chunks, pass the previous result as `crc`. Handles
 * about 2 GB/s.
 */
export function crc32c(bytes: Uint8Array, crc = 0): number {
  let at = bytes.length < wordwiseBytesMin ? 0 : bytes.length - (bytes.length % 16);
  let state = at === 0 ? ~crc : addWords(new DataView(bytes.buffer, bytes.byteOffset, at), at, ~crc);
  for (const end = bytes.length - 7; at < end; at += 8) {
    state ^= bytes[at]! | (bytes[at + 1]! << 8) | (bytes[at + 2]! << 16) | (bytes[at + 3]! << 24);
    state =
      tables[1792 + (state & 0xff)]! ^
      tables[1536 + ((state >>> 8) & 0xff)]! ^
      tables[1280 + ((state >>> 16) & 0xff)]! ^
      tables[1024 + (state >>> 24)]! ^
      tables[768 + bytes[at + 4]!]! ^
      tables[512 + bytes[at + 5]!]! ^
      tables[256 + bytes[at + 6]!]! ^
      tables[bytes[at + 7]!]!;
  }
  for (; at < bytes.length; at++) state = tables[(state ^ bytes[at]!) & 0xff]! ^ (state >>> 8);
  return ~state >>> 0;
}

/** `length` must be a multiple of 16. */
function addWords(view: DataView, length: number, before: number): number {
  let state = before;
  for (let at = 0; at < length; at += 16) {
    const first = view.getInt32(at, true) ^ state;
    const second = view.getInt32(at + 4, true) | 0;
    const third = view.getInt32(at + 8, true) | 0;
    const fourth = view.getInt32(at + 12, true) | 0;
    // Only `first` depends on the previous iteration, so the CPU can start the other lookups early. They are written
    // out because the AOT compiler does not inline a function of this size.
    state =
      tables[768 + (fourth & 0xff)]! ^
      tables[512 + ((fourth >>> 8) & 0xff)]! ^
      tables[256 + ((fourth >>> 16) & 0xff)]! ^
      tables[fourth >>> 24]! ^
      tables[1792 + (third & 0xff)]! ^
      tables[1536 + ((third >>> 8) & 0xff)]! ^
      tables[1280 + ((third >>> 16) & 0xff)]! ^
      tables[1024 + (third >>> 24)]! ^
      tables[2816 + (second & 0xff)]! ^
      tables[2560 + ((second >>> 8) & 0xff)]! ^
      tables[2304 + ((second >>> 16) & 0xff)]! ^
      tables[2048 + (second >>> 24)]! ^
      tables[3840 + (first & 0xff)]! ^
      tables[3584 + ((first >>> 8) & 0xff)]! ^
      tables[3328 + ((first >>> 16) & 0xff)]! ^
      tables[3072 + (first >>> 24)]!;
  }
  return state;
}

const polynomial = 0x82f63b78;

/**
 * Multiplies two polynomials modulo the CRC-32C polynomial. Their bits are in
 * reversed order, as in the checksums.
 */
function multiply(a: number, b: number): number {
  let product = 0;
  let factor = b;
  for (let bit = 1 << 31; bit !== 0; bit >>>= 1) {
    if ((a & bit) !== 0) product ^= factor;
    factor = factor & 1 ? (factor >>> 1) ^ polynomial : factor >>> 1;
  }
  return product;
}

/**
 * The CRC-32C of two concatenated pieces, computed from their checksums and the length of the second piece.
 */
export function joinCrc32c(first: number, second: number, secondBytes: number): number {
  // Computes the polynomial x^(8 * secondBytes) by repeated squaring. `power` starts as x^0 and `square` as x^8.
  let power = 1 << 31;
  let square = 1 << 23;
  for (let bytes = secondBytes; bytes > 0; bytes = Math.floor(bytes / 2)) {
    if (bytes % 2 === 1) power = multiply(power, square);
    square = multiply(square, square);
  }
  return (multiply(power, first) ^ second) >>> 0;
}
