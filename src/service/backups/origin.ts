/** Reads what tells this member apart from a copy of it, and from itself before a forced recovery. */
import { readdir, readFile, stat } from "node:fs/promises";
import { hostname } from "node:os";
import { join } from "node:path";
import type { Site } from "../../backup/copies";
import type { LogIndex } from "../../base/ids";
import { forcedFileName } from "../../member/data-directory";
import { lockFileName } from "../../storage/lock";

export async function siteOf(dataDirectory: string): Promise<Site> {
  const names = await readdir(dataDirectory);
  // Inode numbers survive a restart, a rename and a remount, but not a copy. Device numbers can change at each boot.
  // The root directories of volumes all have the same inode number, so the lock file's is used too.
  const inodes = await Promise.all(
    [".", ...names.filter((name) => name === lockFileName)].map(
      async (name) => (await stat(join(dataDirectory, name), { bigint: true })).ino,
    ),
  );
  return { directory: inodes.join("-"), machine: await machineId() };
}

/** The end of the log when --force-new-cluster was last used. */
export async function forcedAtIndexOf(dataDirectory: string): Promise<LogIndex | undefined> {
  if (!(await readdir(dataDirectory)).includes(forcedFileName)) return undefined;
  const index = /\d+/.exec(await readFile(join(dataDirectory, forcedFileName), "utf8"))?.[0];
  return index === undefined ? undefined : Number(index);
}

/** Empty in a container, whose host name changes whenever it is recreated. */
async function machineId(): Promise<string> {
  const id = await readFile("/etc/machine-id", "utf8").catch(() => "");
  return id.trim() && Bun.SHA256.hash(id + hostname(), "hex").slice(0, 16);
}
