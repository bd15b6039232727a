/** Compression with Zstandard, for stored and replicated data. */
import { constants, zstdDecompressSync } from "node:zlib";

/** Compresses `bytes` in another thread. They must not change until the promise is settled. */
export type Compress = (bytes: Uint8Array) => Promise<Uint8Array>;

/** Higher levels cost more CPU time than the smaller writes save. */
export const compressionLevel = 1;

export const compressInThreadPool: Compress = (bytes) => Bun.zstdCompress(bytes, { level: compressionLevel });

/**
 * Decompresses data whose original size was recorded as `plainBytes`, and never produces more than that. Returns
 * undefined if the data is malformed or has another size.
 */
export function decompress(compressed: Uint8Array, plainBytes: number): Uint8Array | undefined {
  try {
    // `Bun.zstdDecompressSync` is not used, because it cannot limit its output. A chunk size above the output size
    // avoids a copy.
    const { buffer, byteOffset, length } = zstdDecompressSync(compressed, {
      maxOutputLength: Math.max(1, plainBytes),
      chunkSize: Math.max(constants.Z_MIN_CHUNK, plainBytes + 1),
    });
    return length === plainBytes ? new Uint8Array(buffer, byteOffset, length) : undefined;
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    // An out-of-memory error must not be reported as damaged data.
    const isMalformed =
      code === "ERR_BUFFER_TOO_LARGE" || code === "Z_BUF_ERROR" || code?.startsWith("ZSTD_error_");
    if (isMalformed === true && code !== "ZSTD_error_memory_allocation") return undefined;
    throw error;
  }
}
