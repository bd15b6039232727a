/**
 * A note in Keelson's data directory on the database of etcd that its data came from. etcd's files stay, so
 * somebody may run etcd on them again, or restore a snapshot over them. The note shows that at the next start.
 */
import { readFileSync, writeFileSync } from "node:fs";
import { join, relative, resolve } from "node:path";
import { BoltReader } from "./bolt-reader";

export const takenNoteName = "taken-from-etcd";

export function writeTakenNote(dataDirectory: string, etcdDirectory: string): void {
  const member = join(etcdDirectory, "member");
  const note = { member: relative(dataDirectory, member), checksum: checksumOf(member) };
  writeFileSync(join(dataDirectory, takenNoteName), `${JSON.stringify(note)}\n`, { flush: true });
}

/** The path of etcd's files if they were written to since the note. Files that are gone or broken were not. */
export function changedSinceTaken(dataDirectory: string): string | undefined {
  try {
    const note = JSON.parse(readFileSync(join(dataDirectory, takenNoteName), "utf8")) as {
      member: string;
      checksum: string;
    };
    const member = resolve(dataDirectory, note.member);
    return checksumOf(member) === note.checksum ? undefined : member;
  } catch {
    return undefined;
  }
}

function checksumOf(member: string): string {
  const reader = new BoltReader(join(member, "snap", "db"));
  reader.close();
  return reader.checksum.toString(16);
}
