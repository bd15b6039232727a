/** Reads and writes varints for all code that bypasses the protobuf library. Only the `encode` functions allocate buffers. */

/** Up to this value, integer instructions are used. They are several times faster than a floating-point division. */
const int32Max = 0x7fff_ffff;

export const varintBytesMax = 10;

/** Converts between a bigint and its 32-bit halves, which avoids bigint arithmetic. */
const word = new DataView(new ArrayBuffer(8));

/**
 * Returns the offset after the varint that begins at `start`. The result is greater than `limit` if the varint does not
 * end before that offset. Each caller decides what to do about such input.
 */
export function varintEnd(bytes: Uint8Array, start: number, limit = bytes.length): number {
  let at = start;
  while (at < limit && bytes[at]! >= 0x80) at++;
  return at + 1;
}

/** Decodes the varint in `bytes[start, end)`. Exact up to 53 bits. Bytes beyond the array count as zeros. */
export function readVarint(bytes: Uint8Array, start: number, end: number): number {
  if (end - start > 4) return readLongVarint(bytes, start, end);
  let value = 0;
  for (let at = end - 1; at >= start; at--) value = (value << 7) | (bytes[at]! & 0x7f);
  return value;
}

/** A function of its own, so that {@link readVarint} is compiled to integer instructions. */
function readLongVarint(bytes: Uint8Array, start: number, end: number): number {
  let value = 0;
  for (let at = end - 1; at >= start; at--) value = value * 0x80 + (bytes[at]! & 0x7f);
  return value;
}

/** Decodes the varint in `bytes[start, end)` as a 64-bit integer. Higher bits are dropped. */
export function readVarint64(
  bytes: Uint8Array,
  start: number,
  end: number,
  type: "int64" | "uint64",
): bigint {
  let low = 0;
  let high = 0;
  for (let at = end - 1; at >= start; at--) {
    high = (high << 7) | (low >>> 25);
    low = (low << 7) | (bytes[at]! & 0x7f);
  }
  word.setInt32(0, low, true);
  word.setInt32(4, high, true);
  return type === "int64" ? word.getBigInt64(0, true) : word.getBigUint64(0, true);
}

/** Number of bytes of a non-negative integer as a varint. */
export function varintSize(value: number): number {
  if (value <= int32Max) return ((38 - Math.clz32(value | 1)) / 7) | 0;
  let size = 1;
  for (let rest = value; rest >= 128; rest = Math.floor(rest / 128)) size++;
  return size;
}

/** Writes a non-negative safe integer as a varint. Returns the offset after it. */
export function writeVarint(target: Uint8Array, offset: number, value: number): number {
  let rest = value;
  let at = offset;
  for (; rest > int32Max; rest = Math.floor(rest / 128)) target[at++] = (rest % 128) | 128;
  for (; rest >= 128; rest >>>= 7) target[at++] = (rest & 127) | 128;
  target[at++] = rest;
  return at;
}

/** Number of bytes of a 64-bit value as a varint. Negative numbers take ten. */
export function varint64Size(value: bigint): number {
  word.setBigUint64(0, value, true);
  return varintHalvesSize(word.getInt32(0, true), word.getInt32(4, true));
}

/** Writes a 64-bit value as a varint. Returns the offset after it. */
export function writeVarint64(target: Uint8Array, offset: number, value: bigint): number {
  word.setBigUint64(0, value, true);
  return writeVarintHalves(target, offset, word.getInt32(0, true), word.getInt32(4, true));
}

/** Like {@link varint64Size}, for a value given as two 32-bit halves. */
export function varintHalvesSize(low: number, high: number): number {
  const bits = high === 0 ? 32 - Math.clz32(low | 1) : 64 - Math.clz32(high);
  return ((bits + 6) / 7) | 0;
}

/** Like {@link writeVarint64}, for a value given as two 32-bit halves. */
export function writeVarintHalves(target: Uint8Array, offset: number, low: number, high: number): number {
  let at = offset;
  while (high !== 0 || low >>> 7 !== 0) {
    target[at++] = low | 0x80;
    low = (low >>> 7) | (high << 25);
    high >>>= 7;
  }
  target[at++] = low;
  return at;
}

/** Returns a 64-bit value as a varint, in a new array. */
export function encodeInt64(value: bigint): Uint8Array {
  const bytes = new Uint8Array(varint64Size(value));
  writeVarint64(bytes, 0, value);
  return bytes;
}

/** Encodes a length-delimited field: tag byte, length, content. */
export function encodeField(tag: number, content: Uint8Array): Uint8Array {
  const bytes = Buffer.allocUnsafe(1 + varintSize(content.length) + content.length);
  bytes[0] = tag;
  bytes.set(content, writeVarint(bytes, 1, content.length));
  return bytes;
}
