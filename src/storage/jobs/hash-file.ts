/**
 * Computes the SHA-256 of a file's content, and passes each chunk to a callback. It blocks, so use it only in Workers.
 */
import { type DataKeys, noKeys } from "../../base/crypto/data-keys";
import { systemDisk } from "../disk";
import { StoredFile } from "../encryption/sealed-file";

const pieceBytes = 256 * 1024;

export function hashFile(
  path: string,
  each: (piece: Uint8Array, doneBytes: number) => void,
  keys: DataKeys = noKeys,
): { readonly bytes: number; readonly digest: Uint8Array } {
  const hasher = new Bun.CryptoHasher("sha256");
  using file = new StoredFile(systemDisk(), path, keys);
  for (let bytes = 0; ;) {
    const piece = file.read(bytes, pieceBytes);
    if (piece.length === 0) return { bytes, digest: new Uint8Array(hasher.digest()) };
    hasher.update(piece);
    bytes += piece.length;
    each(piece, bytes);
  }
}
