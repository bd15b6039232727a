/** Helpers for byte strings. Keys are compared byte by byte. Maps and trees store keys as latin1 strings. */
import { isUtf8 } from "node:buffer";

export const emptyBytes: Uint8Array<ArrayBuffer> = new Uint8Array(0);

/** A string with one character per byte. Such strings compare with `<` exactly like the bytes do. */
export function toBinaryString(bytes: Uint8Array): string {
  // Called on `bytes` directly, because creating a Buffer first would double the cost.
  return Buffer.prototype.latin1Slice.call(bytes, 0, bytes.length);
}

/** The inverse of {@link toBinaryString}. */
export function fromBinaryString(text: string): Uint8Array {
  return Buffer.from(text, "latin1");
}

/** Bytewise lexicographic order: negative, zero or positive. */
export function compareBytes(a: Uint8Array, b: Uint8Array): number {
  return Buffer.compare(a, b);
}

/**
 * The end of the half-open range that holds every key with this prefix, by etcd's rule: increment the last
 * byte that is below 0xff and drop the bytes after it. A prefix that is empty or all 0xff gives one zero
 * byte, which means "to the end".
 */
export function prefixRangeEnd(prefix: Uint8Array): Uint8Array {
  for (let i = prefix.length - 1; i >= 0; i--) {
    const byte = prefix[i]!;
    if (byte === 0xff) continue;
    // Makes a copy. The `slice` of a Buffer would share memory with the caller's prefix.
    const end = new Uint8Array(prefix.subarray(0, i + 1));
    end[i] = byte + 1;
    return end;
  }
  return new Uint8Array(1);
}

const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** The bytes as text, byte-order mark included; undefined when they are not valid UTF-8. */
export function utf8Text(bytes: Uint8Array): string | undefined {
  return isUtf8(bytes) ? utf8.decode(bytes) : undefined;
}

/** Joins chunks into one array. A single chunk is returned without copying. */
export function concatBytes(chunks: readonly Uint8Array[]): Uint8Array {
  return chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks);
}
