/** A log file with optional rotation. As in etcd, rotation renames a full file and starts a new one. */
import {
  closeSync,
  fchownSync,
  fstatSync,
  mkdirSync,
  openSync,
  renameSync,
  type Stats,
  statSync,
} from "node:fs";
import { dirname } from "node:path";
import type { LogRotation } from "../../config/server-options";
import { Losses, type LogOutput } from "../../base/log";
import { LineWriter } from "./line-writer";
import { backupName, pruneLogBackups } from "./log-backups";

/** Permissions of a new log file. After a rotation, the new file gets those of the renamed one. */
const fileMode = 0o600;
/** Temporary errors, such as a full disk. After one of these, the file is opened again for the next line. */
const temporaryErrors: ReadonlySet<string | undefined> = new Set(["ENOSPC", "EDQUOT", "EMFILE", "ENFILE"]);

/** Throws if {@link LogFile} would fail to open this file. */
export function checkLogFile(path: string, rotation: LogRotation | undefined): void {
  if (rotation !== undefined) mkdirSync(dirname(path), { recursive: true });
  // Opening and closing a named pipe would end its reader.
  if (statSync(path, { throwIfNoEntry: false })?.isFIFO() === true) return;
  try {
    closeSync(openSync(path, "a", fileMode));
  } catch (error) {
    if (!temporaryErrors.has((error as NodeJS.ErrnoException).code)) throw error;
  }
}

export class LogFile implements LogOutput {
  readonly isTerminal = false;
  #writer: LineWriter | undefined;
  #size = 0;
  /** Owner and permissions of the file that was just renamed. The next file gets the same. */
  #renamed: Stats | undefined;

  /** Opens the file. Throws if that fails, unless the error is one of `temporaryErrors`. */
  constructor(
    readonly path: string,
    readonly rotation?: LogRotation,
    private readonly wallMs: () => number = Date.now,
    readonly losses = new Losses(),
  ) {
    if (rotation !== undefined) mkdirSync(dirname(path), { recursive: true });
    try {
      this.#writer = this.#open();
    } catch (error) {
      if (!temporaryErrors.has((error as NodeJS.ErrnoException).code)) throw error;
    }
    if (rotation !== undefined) void pruneLogBackups(path, rotation, wallMs());
  }

  #open(): LineWriter {
    const renamed = this.#renamed;
    const descriptor = openSync(this.path, "a", renamed?.mode ?? fileMode);
    this.#size = fstatSync(descriptor).size;
    this.#renamed = undefined;
    try {
      if (renamed !== undefined) fchownSync(descriptor, renamed.uid, renamed.gid);
    } catch {
      // Ignore the failure: only root may change the owner of a file.
    }
    return new LineWriter(descriptor, this.losses);
  }

  write(text: string): void {
    const bytes = Buffer.byteLength(text);
    if (this.rotation !== undefined && this.#size > 0 && this.#size + bytes > this.rotation.maxSizeBytes) {
      this.#rotate(this.rotation);
    }
    try {
      this.#writer ??= this.#open();
    } catch (error) {
      this.losses.add(error);
      return;
    }
    this.#writer.write(text);
    this.#size += bytes;
  }

  /** Renames the full log file, so that the next write creates a new one. If renaming fails, the file keeps growing. */
  #rotate(rotation: LogRotation): void {
    const nowMs = this.wallMs();
    try {
      this.#renamed = statSync(this.path);
      renameSync(this.path, backupName(this.path, nowMs, rotation.localTime));
    } catch (error) {
      // ENOENT means that another program has removed or renamed the file. Start a new file in that case too.
      if ((error as NodeJS.ErrnoException).code !== "ENOENT") return;
    }
    if (this.#writer !== undefined) closeSync(this.#writer.descriptor);
    this.#writer = undefined;
    void pruneLogBackups(this.path, rotation, nowMs);
  }
}
