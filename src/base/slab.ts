/**
 * Allocates byte arrays of a few kilobytes as parts of larger buffers. A buffer for each would cost a call into the
 * runtime, and a finalizer. Memory is never handed out twice, so an array stays valid for as long as it is referenced.
 */

/** Kept below 96 KiB. For larger buffers the allocator uses 4 MiB pages, whose unused space stays resident. */
const slabBytes = 64 * 1024;
const sharedBytesMax = slabBytes / 4;

/** Any array keeps its whole buffer in memory. So one slab should serve arrays that become garbage in the same order. */
export class Slab {
  #buffer: ArrayBufferLike | undefined = undefined;
  #usedBytes = 0;

  /** The bytes are not initialized, so the caller must write all of them. */
  take(length: number): Uint8Array {
    if (length > sharedBytesMax) return new Uint8Array(Buffer.allocUnsafeSlow(length).buffer);
    if (this.#buffer === undefined || this.#usedBytes + length > slabBytes) {
      this.#buffer = Buffer.allocUnsafeSlow(slabBytes).buffer;
      this.#usedBytes = 0;
    }
    const bytes = new Uint8Array(this.#buffer, this.#usedBytes, length);
    this.#usedBytes += length;
    return bytes;
  }
}
