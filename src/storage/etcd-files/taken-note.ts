/**
 * After an import from etcd, a file in the data directory stores the path and checksum of etcd's database. Somebody may
 * later run etcd on that database again, or restore a snapshot over it. Keelson detects this at its next start by
 * comparing the checksum.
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

/**
 * The path of etcd's files if they have changed since the import. Missing or damaged files count as
 * unchanged.
 */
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
