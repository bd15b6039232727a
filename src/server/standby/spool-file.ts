/** A queue of records in a temporary file. It is encrypted, because the standby may use encryption at rest. */
import { closeSync, openSync, readSync, writeFileSync } from "node:fs";
import { assert } from "../../base/assert";
import { throwawayKeys } from "../../base/crypto/data-keys";
import { workFileIn } from "../../base/files/work-folder";
import type { SpoolFile } from "../../migration/standby/session";
import { refuseWithoutSpace } from "../../storage/jobs/free-space";

/** The file may be as large as the snapshot, or this large. Its space is returned only when it is closed. */
const bytesMaxAtLeast = 256 * 1024 ** 2;

export class TemporarySpoolFile implements SpoolFile {
  readonly #resources = new DisposableStack();
  readonly #key = throwawayKeys().active!;
  /** The lengths of the records that have not been read. */
  readonly #lengths: number[] = [];
  #file: number | undefined;
  #writtenBytes = 0;
  #readBytes = 0;

  /** The file leaves space for a snapshot of `snapshotBytes`. */
  constructor(
    private readonly directory: string,
    private readonly snapshotBytes: number,
  ) {}

  append(record: Uint8Array): void {
    const { directory, snapshotBytes } = this;
    const sealed = this.#key.encrypt(this.#key.id, record, positionOf(this.#writtenBytes));
    if (this.#writtenBytes + sealed.length > Math.max(bytesMaxAtLeast, snapshotBytes))
      throw new Error("the spool file is full");
    refuseWithoutSpace(directory, snapshotBytes + sealed.length);
    writeFileSync((this.#file ??= this.#open()), sealed);
    this.#writtenBytes += sealed.length;
    this.#lengths.push(sealed.length);
  }

  next(): Uint8Array | undefined {
    const length = this.#lengths.shift();
    if (length === undefined) return undefined;
    const sealed = Buffer.alloc(length);
    readSync(this.#file!, sealed, 0, length, this.#readBytes);
    const record = this.#key.decrypt(sealed, positionOf(this.#readBytes));
    assert(record !== undefined, "the spool file is damaged");
    this.#readBytes += length;
    return record;
  }

  #open(): number {
    const { path } = this.#resources.use(workFileIn(this.directory, "spool"));
    return this.#resources.adopt(openSync(path, "w+", 0o600), closeSync);
  }

  [Symbol.dispose](): void {
    this.#resources.dispose();
  }
}

function positionOf(offset: number): Uint8Array {
  return Buffer.from(String(offset));
}
