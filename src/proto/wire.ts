/** Protobuf encoding primitives for hot paths that bypass the protobuf library. */

/** Up to this value, integer instructions are used. They are several times faster than a floating-point division. */
const int32Max = 0x7fff_ffff;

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
  const high = Number(BigInt.asUintN(32, value >> 32n));
  const bits = high === 0 ? 32 - Math.clz32(Number(BigInt.asUintN(32, value))) : 64 - Math.clz32(high);
  return Math.max(1, Math.ceil(bits / 7));
}

/** Writes a 64-bit value as a varint, using 32-bit arithmetic. Returns the offset after the varint. */
export function writeVarint64(target: Uint8Array, offset: number, value: bigint): number {
  let low = Number(BigInt.asUintN(32, value));
  let high = Number(BigInt.asUintN(32, value >> 32n));
  let at = offset;
  while (high !== 0 || low >= 128) {
    target[at++] = (low & 127) | 128;
    low = ((low >>> 7) | (high << 25)) >>> 0;
    high >>>= 7;
  }
  target[at++] = low;
  return at;
}

/** Encodes a length-delimited field: tag byte, length, content. */
export function encodeField(tag: number, content: Uint8Array): Uint8Array {
  const bytes = Buffer.allocUnsafe(1 + varintSize(content.length) + content.length);
  bytes[0] = tag;
  bytes.set(content, writeVarint(bytes, 1, content.length));
  return bytes;
}
