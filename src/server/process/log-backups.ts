/**
 * Rotated log files: their names, and which of them are kept. Both follow
 * lumberjack, the library that etcd uses.
 */
import {
  appendFileSync,
  closeSync,
  createReadStream,
  createWriteStream,
  openSync,
  readdirSync,
  readSync,
  renameSync,
  rmSync,
  statSync,
  writeFileSync,
} from "node:fs";
import { readdir, rename, rm, stat } from "node:fs/promises";
import { basename, dirname, extname, join } from "node:path";
import { pipeline } from "node:stream/promises";
import { createGzip, gzipSync } from "node:zlib";
import type { LogRotation } from "../../config/server-options";

const compressedExtension = ".gz";

/**
 * The new name of a log file that is rotated at this time: `/var/log/etcd.log` becomes
 * `/var/log/etcd-2026-01-02T03-04-05.678.log`.
 */
export function backupName(path: string, wallMs: number, localTime: boolean): string {
  const extension = extname(path);
  const stem = path.slice(0, path.length - extension.length);
  const offsetMs = localTime ? new Date(wallMs).getTimezoneOffset() * 60_000 : 0;
  const time = new Date(wallMs - offsetMs).toISOString().slice(0, -1).replaceAll(":", "-");
  return `${stem}-${time}${extension}`;
}

interface Backup {
  readonly name: string;
  readonly compressed: boolean;
  /** The time in the file's name, read as UTC. */
  readonly wallMs: number;
}

/** Finds the rotated files of a log in a list of file names, newest first. */
export function backupsAmong(names: readonly string[], log: string): Backup[] {
  const extension = extname(log);
  const prefix = `${basename(log, extension)}-`;
  return names
    .flatMap((name) => {
      const compressed = name.endsWith(compressedExtension);
      const plain = compressed ? name.slice(0, -compressedExtension.length) : name;
      if (!plain.startsWith(prefix) || !plain.endsWith(extension)) return [];
      const time = plain.slice(prefix.length, plain.length - extension.length);
      const parts = /^(\d{4}-\d\d-\d\d)T(\d\d)-(\d\d)-(\d\d\.\d{3})$/.exec(time);
      if (parts === null) return [];
      const wallMs = Date.parse(`${parts[1]}T${parts[2]}:${parts[3]}:${parts[4]}Z`);
      return Number.isNaN(wallMs) ? [] : [{ name, compressed, wallMs }];
    })
    .sort((one, other) => other.wallMs - one.wallMs);
}

/** Decides which rotated files are deleted and which are compressed. */
export function sortBackups(
  backups: readonly Backup[],
  rotation: LogRotation,
  wallMs: number,
): { readonly remove: string[]; readonly compress: string[] } {
  const remove: string[] = [];
  const compress: string[] = [];
  // While a file is being compressed, it exists under two names with the same time. They count as one.
  const times = new Set<number>();
  for (const { name, compressed, wallMs: madeMs } of backups) {
    times.add(madeMs);
    const tooMany = rotation.backupsMax > 0 && times.size > rotation.backupsMax;
    const tooOld = rotation.maxAgeMs > 0 && madeMs < wallMs - rotation.maxAgeMs;
    if (tooMany || tooOld) remove.push(name);
    else if (rotation.compress && !compressed) compress.push(name);
  }
  return { remove, compress };
}

const compressPieceBytes = 4 * 1024 ** 2;

/** The file operations of {@link pruneLogBackups}. */
interface Files {
  list(folder: string): Promise<string[]> | string[];
  remove(path: string): Promise<void> | void;
  compress(path: string, into: string): Promise<void> | void;
  rename(path: string, to: string): Promise<void> | void;
}

const inThreadPool: Files = {
  list: (folder) => readdir(folder),
  remove: (path) => rm(path, { force: true }),
  async compress(path, into) {
    const { mode } = await stat(path);
    await pipeline(createReadStream(path), createGzip(), createWriteStream(into, { mode: mode & 0o777 }));
  },
  rename,
};

/** For a Worker, whose log is on a file system that may hang. The thread pool is shared with the Raft log's syncs. */
const inThisThread: Files = {
  list: (folder) => readdirSync(folder),
  remove: (path) => rmSync(path, { force: true }),
  compress(path, into) {
    writeFileSync(into, "", { mode: statSync(path).mode & 0o777 });
    const descriptor = openSync(path, "r");
    try {
      // A gzip file may consist of several compressed pieces.
      const piece = Buffer.allocUnsafe(compressPieceBytes);
      for (let bytes = piece.length; bytes > 0;) {
        bytes = readSync(descriptor, piece);
        appendFileSync(into, gzipSync(piece.subarray(0, bytes)));
      }
    } finally {
      closeSync(descriptor);
    }
  },
  rename: renameSync,
};

const files = Bun.isMainThread ? inThreadPool : inThisThread;

async function compress(path: string): Promise<void> {
  const unfinished = `${path}${compressedExtension}.tmp`;
  try {
    await files.compress(path, unfinished);
    await files.rename(unfinished, `${path}${compressedExtension}`);
  } catch (error) {
    await files.remove(unfinished);
    throw error;
  }
  await files.remove(path);
}

let last: Promise<void> = Promise.resolve();

/**
 * Deletes and compresses rotated files in the background, for one log at a time. A failure is retried at the
 * next rotation.
 */
export function pruneLogBackups(log: string, rotation: LogRotation, wallMs: number): Promise<void> {
  const prune = async (): Promise<void> => {
    const folder = dirname(log);
    const { remove, compress: uncompressed } = sortBackups(
      backupsAmong(await files.list(folder), log),
      rotation,
      wallMs,
    );
    for (const name of remove) await files.remove(join(folder, name));
    for (const name of uncompressed) await compress(join(folder, name));
  };
  // A failure must not stop logging. The next rotation tries again.
  last = last.then(prune).catch(() => {});
  return last;
}
