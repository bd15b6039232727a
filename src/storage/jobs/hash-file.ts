/** Computes a file's SHA-256, and passes each chunk to a callback. It blocks, so use it only in Workers. */
import { closeSync, openSync, readSync } from "node:fs";

const pieceBytes = 256 * 1024;

export function hashFile(
  path: string,
  each: (piece: Uint8Array, doneBytes: number) => void,
): { readonly bytes: number; readonly digest: Uint8Array } {
  const hasher = new Bun.CryptoHasher("sha256");
  const file = openSync(path, "r");
  try {
    const buffer = new Uint8Array(pieceBytes);
    for (let bytes = 0; ;) {
      const piece = buffer.subarray(0, readSync(file, buffer, 0, pieceBytes, bytes));
      if (piece.length === 0) return { bytes, digest: new Uint8Array(hasher.digest()) };
      hasher.update(piece);
      bytes += piece.length;
      each(piece, bytes);
    }
  } finally {
    closeSync(file);
  }
}
