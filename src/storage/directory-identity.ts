/** Tells a data directory from a copy of it. */
import { lchownSync, readFileSync, rmSync, statSync, writeFileSync } from "node:fs";
import { join } from "node:path";
import { attempt } from "../base/attempt";
import { lockFileName } from "./lock";

/** Has the inode numbers of its directory, and the identity that this has taken over. So it is void in a copy. */
const inheritedName = "moved-from";

/**
 * Inode numbers survive a restart, a rename and a remount, but not a copy. Device numbers can change at each boot. The root
 * directories of volumes all have the same inode number, so the lock file's is used too.
 */
function inodesOf(directory: string): string {
  return [directory, join(directory, lockFileName)]
    .flatMap((path) => statSync(path, { bigint: true, throwIfNoEntry: false })?.ino ?? [])
    .join("-");
}

export function identityOf(directory: string): string {
  const inodes = inodesOf(directory);
  const [validFor, inherited] =
    attempt(() => readFileSync(join(directory, inheritedName), "utf8").split(/\s/)) ?? [];
  return (validFor === inodes && inherited) || inodes;
}

/** For a move between file systems, after which the original is deleted. The caller must sync `copy`. */
export function inheritIdentity(original: string, copy: string): void {
  const path = join(copy, inheritedName);
  // Root calls this in another user's directory, so it must not follow a link.
  rmSync(path, { force: true });
  writeFileSync(path, `${inodesOf(copy)} ${identityOf(original)}\n`, { flag: "wx", mode: 0o600 });
  const { uid, gid } = statSync(copy);
  lchownSync(path, uid, gid);
}
