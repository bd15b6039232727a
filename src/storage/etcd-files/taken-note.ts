/**
 * After an import from etcd, a file in the data directory records which files were imported, and whether they have been
 * renamed since. This tells them apart from a `member` folder that etcd has run on again, or that a restore put there.
 */
import { readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join, relative, resolve } from "node:path";
import { attempt } from "../../base/attempt";
import type { Disk } from "../../base/ports";
import { BoltReader } from "./bolt-reader";

export const takenNoteName = "taken-from-etcd";
/**
 * An empty file beside the note. It says that etcd's `member` folder has been renamed, so any folder of that name is a
 * different one. It is a file of its own because an empty file can be created on a full disk.
 */
export const retiredNoteName = "taken-from-etcd.renamed";

export interface TakenNote {
  /** The absolute path of the `member` folder that was imported. */
  readonly member: string;
  readonly checksum: string;
  readonly writtenAtMs: number;
}

export function writeTakenNote(dataDirectory: string, etcdDirectory: string): void {
  const member = join(etcdDirectory, "member");
  const note = { member: relative(dataDirectory, member), checksum: checksumOf(member) };
  rmSync(join(dataDirectory, retiredNoteName), { force: true });
  writeFileSync(join(dataDirectory, takenNoteName), `${JSON.stringify(note)}\n`, {
    mode: 0o600,
    flush: true,
  });
}

/** Undefined if there is no note, or if it is damaged. */
export function readTakenNote(dataDirectory: string): TakenNote | undefined {
  const path = join(dataDirectory, takenNoteName);
  return attempt(() => {
    const { member, checksum } = JSON.parse(readFileSync(path, "utf8")) as TakenNote;
    return { member: resolve(dataDirectory, member), checksum, writtenAtMs: statSync(path).mtimeMs };
  });
}

export function removeTakenNote(dataDirectory: string, disk: Disk): void {
  const present = disk.list(dataDirectory);
  for (const name of [retiredNoteName, takenNoteName])
    if (present.includes(name)) disk.remove(join(dataDirectory, name));
}

/** Whether etcd's database has changed since the import. A missing or damaged file counts as unchanged. */
export function hasChangedSince(note: TakenNote): boolean {
  return attempt(() => checksumOf(note.member) !== note.checksum) ?? false;
}

/** Whether etcd's database was written after the import. Restoring the same snapshot again gives the same checksum. */
export function isNewerThan(note: TakenNote): boolean {
  const stats = statSync(join(note.member, "snap", "db"), { throwIfNoEntry: false });
  return stats !== undefined && stats.mtimeMs > note.writtenAtMs;
}

function checksumOf(member: string): string {
  const reader = new BoltReader(join(member, "snap", "db"));
  reader.close();
  return reader.checksum.toString(16);
}
