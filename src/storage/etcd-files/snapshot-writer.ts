/** A snapshot in etcd's format: a bbolt file and then its SHA-256. Its bytes are made when they are read. */
import type { Database } from "bun:sqlite";
import { closeSync, fdatasyncSync, fsyncSync, openSync, rmSync, writeFileSync } from "node:fs";
import type { ReportProgress } from "../../ports";
import type { FilePart } from "./bolt-writer";
import { type ExportFacts, planExport } from "./export";

const digestBytes = 32;
/** Size of the buffer that is reused to build each part of the file. Only parts with megabyte values exceed it. */
const roomBytes = 2 * 1024 ** 2;
/**
 * A file is synced each time that this many bytes are written. A single sync at the end would delay the syncs
 * of the log for seconds.
 */
const syncBytes = 4 * 1024 ** 2;

export interface WrittenFacts extends ExportFacts {
  /** The size of the whole file, with its SHA-256. */
  readonly bytes: number;
}

export class SnapshotWriter {
  readonly facts: WrittenFacts;
  readonly #parts: readonly FilePart[];
  readonly #step: () => void;
  readonly #hasher = new Bun.CryptoHasher("sha256");
  /** Number of file parts hashed so far. Parts are hashed as they are read, so a sequential read builds each once. */
  #hashedParts = 0;
  readonly #room = Buffer.allocUnsafeSlow(roomBytes);
  #digest: Uint8Array | undefined;
  #last: { readonly at: number; readonly bytes: Buffer } | undefined;

  /** Plans a snapshot of the committed state. {@link planExport} explains `step` and what the caller must ensure. */
  constructor(database: Database, step: () => void = () => {}) {
    const { facts, parts } = planExport(database, step);
    const { offset, bytes } = parts.at(-1)!;
    this.facts = { ...facts, bytes: offset + bytes + digestBytes };
    this.#parts = parts;
    this.#step = step;
  }

  /** Reads up to `length` bytes, fewer only at the end. */
  read(offset: number, length: number): Uint8Array<ArrayBuffer> {
    const target = Buffer.allocUnsafeSlow(Math.max(0, Math.min(length, this.facts.bytes - offset)));
    this.readInto(offset, target);
    return target;
  }

  /** Reads from `offset` until `target` is full or the file ends. */
  readInto(offset: number, target: Uint8Array): void {
    const length = Math.min(target.length, this.facts.bytes - offset);
    const digestAt = this.facts.bytes - digestBytes;
    for (let done = 0; done < length;) {
      const from = offset + done;
      if (from >= digestAt) done += Buffer.from(this.digest()).copy(target, done, from - digestAt);
      else {
        const at = this.#partAt(from);
        done += this.#make(at).copy(target, done, from - this.#parts[at]!.offset);
      }
    }
  }

  #partAt(offset: number): number {
    let at = this.#last?.at ?? 0;
    while (this.#parts[at]!.offset > offset) at--;
    while ((this.#parts[at + 1]?.offset ?? Infinity) <= offset) at++;
    return at;
  }

  #make(at: number): Buffer {
    if (this.#last?.at !== at) {
      // Forgets the cached part first: building the next one overwrites its buffer, even on failure.
      this.#last = undefined;
      this.#last = { at, bytes: this.#parts[at]!.make(this.#room) };
      this.#step();
    }
    if (at === this.#hashedParts) {
      this.#hasher.update(this.#last.bytes);
      this.#hashedParts++;
    }
    return this.#last.bytes;
  }

  /** The SHA-256 with which the file ends. */
  digest(progress?: ReportProgress): Uint8Array {
    for (let at = this.#hashedParts; at < this.#parts.length; at++) {
      const { length } = this.#make(at);
      progress?.(this.#parts[at]!.offset + length, this.facts.bytes - digestBytes);
    }
    return (this.#digest ??= new Uint8Array(this.#hasher.copy().digest()));
  }

  /** The SHA-256 of the whole file including the trailing digest, as `sha256sum` prints it. */
  fileSha256(): string {
    const digest = this.digest();
    return this.#hasher.copy().update(digest).digest("hex");
  }

  /** Writes and syncs a new file that only its owner can read. Leaves none after a failure. */
  writeFile(path: string, progress?: ReportProgress): Uint8Array {
    const { bytes } = this.facts;
    const piece = Buffer.allocUnsafeSlow(Math.min(bytes, syncBytes));
    const file = openSync(path, "wx", 0o600);
    try {
      for (let offset = 0; offset < bytes; offset += syncBytes) {
        this.readInto(offset, piece);
        writeFileSync(file, piece.subarray(0, bytes - offset));
        fdatasyncSync(file);
        progress?.(Math.min(bytes, offset + syncBytes), bytes);
      }
      fsyncSync(file);
      this.#step();
      return this.digest();
    } catch (error) {
      rmSync(path, { force: true });
      throw error;
    } finally {
      closeSync(file);
    }
  }
}
