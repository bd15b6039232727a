/**
 * A temporary copy of the parts of a snapshot, from which a slow reader is served once the database has moved on. The
 * file has no name, and its key exists only in memory, so a crash leaves nothing behind.
 */
import { closeSync, fdatasyncSync, openSync, readSync, unlinkSync, writeFileSync } from "node:fs";
import { assert } from "../../base/assert";
import { Cipher, keyBytes, Nonces, Place, positionOf } from "../../base/crypto/cipher";

export class PartCopy {
  /** Where the copying continues. */
  nextPart = 0;
  readonly #cipher = new Cipher(crypto.getRandomValues(new Uint8Array(keyBytes)), new Nonces());
  readonly #file: number;
  readonly #places = new Map<number, { readonly offset: number; readonly bytes: number }>();
  #bytes = 0;

  /** The file is created next to `path`. */
  constructor(path: string) {
    const name = `${path}.${crypto.randomUUID()}`;
    this.#file = openSync(name, "wx+", 0o600);
    unlinkSync(name);
  }

  /** Parts are compressed, because a snapshot can be many times larger than its database. */
  add(part: number, content: Uint8Array): void {
    const compressed = Bun.zstdCompressSync(content, { level: 1 });
    const sealed = this.#cipher.encrypt(0, compressed, positionOf(Place.file, part));
    writeFileSync(this.#file, sealed);
    this.#places.set(part, { offset: this.#bytes, bytes: sealed.length });
    this.#bytes += sealed.length;
  }

  /** The copy need not be durable, but a large amount of unsynced data would delay the syncs of the Raft log. */
  sync(): void {
    fdatasyncSync(this.#file);
  }

  read(part: number): Buffer {
    const place = this.#places.get(part);
    assert(place !== undefined, `part ${part} of a snapshot was read twice`);
    const sealed = Buffer.allocUnsafe(place.bytes);
    readSync(this.#file, sealed, 0, place.bytes, place.offset);
    const compressed = this.#cipher.decrypt(sealed, positionOf(Place.file, part));
    if (compressed === undefined) throw new Error("the temporary copy of the snapshot cannot be read back");
    return Bun.zstdDecompressSync(compressed);
  }

  close(): void {
    closeSync(this.#file);
  }
}
