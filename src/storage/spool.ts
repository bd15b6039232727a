/**
 * A temporary copy of a snapshot that is read once. A snapshot can be many times larger than its database, so the copy is
 * compressed, and each part is deleted as soon as it has been imported. The parts are encrypted if a key is active.
 */
import { mkdirSync, rmSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import type { DataKeys } from "../base/crypto/data-keys";
import { BadSnapshot } from "./bad-snapshot";
import { systemDisk } from "./disk";
import { FileEncoder, StoredFile } from "./encryption/sealed-file";
import type { BoltFile } from "./etcd-files/bolt-reader";

const partBytes = 1024 ** 2;
/** A b-tree reader returns to the parts that hold the upper pages. */
const cachedPartsMax = 4;

export class Spool implements BoltFile {
  bytes = 0;
  /** The last part, which stays in memory. */
  readonly #tail = Buffer.allocUnsafeSlow(partBytes);
  /** For each part on disk, how many of its bytes are still needed. */
  readonly #neededBytes: number[] = [];
  readonly #cached = new Map<number, Buffer>();

  constructor(
    private readonly folder: string,
    private readonly keys: DataKeys,
  ) {
    mkdirSync(folder, { mode: 0o700 });
  }

  append(piece: Uint8Array): void {
    const offset = this.bytes;
    for (const { part, from, to } of rangesOf(offset, offset + piece.length)) {
      this.#tail.set(piece.subarray(this.bytes - offset, (this.bytes += to - from) - offset), from);
      if (to < partBytes) return;
      const encoder = new FileEncoder(this.keys);
      const stored = [encoder.encode(Bun.zstdCompressSync(this.#tail, { level: 1 })), encoder.end()];
      writeFileSync(this.#pathOf(part), Buffer.concat(stored), { mode: 0o600 });
      this.#neededBytes.push(partBytes);
    }
  }

  read(offset: number, length: number): Buffer {
    const ranges = rangesOf(offset, Math.min(this.bytes, offset + length));
    return Buffer.concat(
      Array.from(ranges, ({ part, from, to }) => this.#contentOf(part).subarray(from, to)),
    );
  }

  release(offset: number, length: number): void {
    for (const { part, from, to } of rangesOf(offset, offset + length)) {
      if (part < this.#neededBytes.length && (this.#neededBytes[part]! -= to - from) === 0)
        rmSync(this.#pathOf(part));
    }
  }

  [Symbol.dispose](): void {
    rmSync(this.folder, { recursive: true, force: true });
  }

  #contentOf(part: number): Buffer {
    if (part === this.#neededBytes.length) return this.#tail;
    if (this.#neededBytes[part]! <= 0)
      throw new BadSnapshot(`${this.folder} is damaged: a page is referenced twice`);
    if (!this.#cached.has(part)) {
      using file = new StoredFile(systemDisk(), this.#pathOf(part), this.keys);
      if (this.#cached.size === cachedPartsMax) this.#cached.delete(this.#cached.keys().next().value!);
      this.#cached.set(part, Bun.zstdDecompressSync(file.read(0, file.bytes)));
    }
    return this.#cached.get(part)!;
  }

  #pathOf(part: number): string {
    return join(this.folder, String(part));
  }
}

/** Splits the bytes from `start` to `end` by part. `from` and `to` are offsets in that part. */
function* rangesOf(start: number, end: number): Generator<{ part: number; from: number; to: number }> {
  for (let at = start; at < end;) {
    const from = at % partBytes;
    const to = Math.min(partBytes, from + end - at);
    yield { part: Math.floor(at / partBytes), from, to };
    at += to - from;
  }
}
