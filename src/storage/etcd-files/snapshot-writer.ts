/** Produces a snapshot in etcd's format: a bbolt file followed by its SHA-256. The bytes are generated on demand. */
import type { Database } from "bun:sqlite";
import { closeSync, fdatasyncSync, fsyncSync, openSync, rmSync, writeFileSync } from "node:fs";
import { type DataKeys, noKeys } from "../../base/crypto/data-keys";
import type { ReportProgress } from "../../base/ports";
import { FileEncoder } from "../encryption/sealed-file";
import type { FilePart } from "./bolt-writer";
import { type ExportFacts, type MemberEntries, planExport } from "./export";
import type { PartCopy } from "./part-copy";

const digestBytes = 32;
/** Size of the shared buffer in which each `FilePart` is built. Only parts with megabyte-sized values need more. */
const scratchBytes = 2 * 1024 ** 2;
/**
 * `writeFile` syncs each time it has written this many bytes. One large sync at the end would stall the syncs of the
 * Raft log for seconds.
 */
const syncBytes = 4 * 1024 ** 2;

export interface WrittenFacts extends ExportFacts {
  /** The size of the whole file, including the trailing SHA-256. */
  readonly bytes: number;
}

export class SnapshotWriter {
  readonly facts: WrittenFacts;
  readonly #parts: readonly FilePart[];
  readonly #step: () => void;
  readonly #hasher = new Bun.CryptoHasher("sha256");
  /**
   * The number of file parts hashed so far. Parts are hashed as they are read, so after a sequential read `digest` need
   * not build them again.
   */
  #hashedParts = 0;
  readonly #scratch = Buffer.allocUnsafeSlow(scratchBytes);
  #digest: Uint8Array | undefined;
  /** Once the copy is complete, parts are read from it instead of the database. */
  #copy: PartCopy | undefined;
  #last: { readonly at: number; readonly bytes: Buffer } | undefined;

  /** Plans a snapshot of the committed state. {@link planExport} explains `step` and what the caller must ensure. */
  constructor(database: Database, step: () => void = () => {}, added?: MemberEntries) {
    const { facts, parts } = planExport(database, step, added);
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
      // Clear the cache first. All parts share `#scratch`, so even a failed `make` may overwrite the cached bytes.
      this.#last = undefined;
      this.#last = { at, bytes: this.#copy?.read(at) ?? this.#parts[at]!.make(this.#scratch) };
      this.#step();
    }
    if (at === this.#hashedParts) {
      this.#hasher.update(this.#last.bytes);
      this.#hashedParts++;
    }
    return this.#last.bytes;
  }

  /** Adds a few megabytes to `copy`. Returns true when it is complete, so that compaction may remove rows again. */
  copyNext(copy: PartCopy, skipsRead: boolean): boolean {
    if (skipsRead) copy.nextPart = Math.max(copy.nextPart, this.#hashedParts - 1);
    // The cached part may be in `#scratch`, which is overwritten here.
    this.#last &&= { ...this.#last, bytes: Buffer.from(this.#last.bytes) };
    for (let bytes = 0; bytes < syncBytes && copy.nextPart < this.#parts.length; this.#step()) {
      const content = this.#parts[copy.nextPart]!.make(this.#scratch);
      copy.add(copy.nextPart++, content);
      bytes += content.length;
    }
    copy.sync();
    if (copy.nextPart === this.#parts.length) this.#copy = copy;
    return this.#copy !== undefined;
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

  /**
   * Writes the snapshot to a new file with mode 0600, and syncs it. The file is encrypted if one of `keys` is active.
   * On failure, the file is removed.
   */
  writeFile(path: string, progress?: ReportProgress, keys: DataKeys = noKeys): Uint8Array {
    const { bytes } = this.facts;
    const piece = Buffer.allocUnsafeSlow(Math.min(bytes, syncBytes));
    const file = openSync(path, "wx", 0o600);
    try {
      const encoder = new FileEncoder(keys);
      for (let offset = 0; offset < bytes; offset += syncBytes) {
        this.readInto(offset, piece);
        writeFileSync(file, encoder.encode(piece.subarray(0, bytes - offset)));
        fdatasyncSync(file);
        progress?.(Math.min(bytes, offset + syncBytes), bytes);
      }
      writeFileSync(file, encoder.end());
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
