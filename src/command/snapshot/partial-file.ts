/** The file that `keelson snapshot save` and `ctl snapshot save` download into. */
import { closeSync, fsyncSync, openSync, renameSync, rmSync, writeSync } from "node:fs";
import { dirname } from "node:path";
import { keepOutOfGit } from "../../base/files/git-exclude";
import { systemDisk } from "../../storage/disk";
import { complain } from "../framework/output";

/** Writes to `TARGET.part`, so that an incomplete snapshot never gets the name of a complete one. */
export class PartialFile implements Disposable {
  readonly path: string;
  bytes = 0;
  readonly #descriptor: number;

  constructor(private readonly target: string) {
    this.path = `${target}.part`;
    rmSync(this.path, { force: true });
    this.#descriptor = openSync(this.path, "wx", 0o600);
  }

  append(bytes: Uint8Array): void {
    for (let at = 0; at < bytes.length;) at += writeSync(this.#descriptor, bytes, at);
    this.bytes += bytes.length;
  }

  /** Renames the file to its target. Content and name are durable afterwards. */
  commit(): void {
    fsyncSync(this.#descriptor);
    renameSync(this.path, this.target);
    systemDisk().syncDirectory(dirname(this.target));
    keepOutOfGit(this.target, complain);
  }

  /** Deletes the file unless it was committed. */
  [Symbol.dispose](): void {
    closeSync(this.#descriptor);
    rmSync(this.path, { force: true });
  }
}
