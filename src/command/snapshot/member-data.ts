/** Restores a directory with a member's own files: a data directory, a copy of one, or what a repair has set aside. */
import { cpSync, existsSync, rmSync } from "node:fs";
import { basename, dirname, join, resolve } from "node:path";
import { segmentPattern } from "../../bootstrap/first-state";
import { isDamagedData } from "../../bootstrap/managed/damage";
import { walDirectoryOf } from "../../bootstrap/managed/volume";
import { etcdData } from "../../bootstrap/member-folder";
import { hasDatabase } from "../../bootstrap/previous-data";
import { BadUsage } from "../../config/bad-usage";
import { systemDisk } from "../../storage/disk";
import { openKeyRingWith } from "../../storage/encryption/open-ring";
import { SnapshotWriter } from "../../storage/etcd-files/snapshot-writer";
import { isLocked } from "../../storage/lock";
import {
  BadSnapshot,
  half,
  type Progress,
  type ReadOptions,
  snapshotToDatabase,
} from "../../storage/snapshot-file";
import { LogDamagedError, logExists } from "../../storage/wal/open-log";
import type { ValuesOf } from "../framework/flag";
import type { pointFlags } from "./backups";
import { replayLog } from "./replay-log";
import { makeDataDirectory, type NewMember, type Restored, warnIfUnencrypted } from "./restore";

type Say = (text: string) => void;

/** False if etcd's data lies beside a complete member, because either could be the newer one. */
export function holdsMemberData(
  path: string,
  { backup, toRevision, toTime }: ValuesOf<typeof pointFlags>,
): boolean {
  if (!existsSync(`${path}/.`)) return false;
  const disk = systemDisk();
  const hasLog = existsSync(`${path}/log/.`) && logExists(join(path, "log"), disk);
  if (hasLog ? etcdData(path, disk) !== undefined : !hasDatabase(path, disk)) return false;
  if ((backup ?? toRevision ?? toTime) === undefined) return true;
  throw new BadUsage(
    `--backup, --to-revision and --to-time require a backup destination, but ${path} contains a member's data`,
  );
}

export async function restoreMemberData(
  folder: string,
  member: NewMember & Pick<ReadOptions, "ignoreCorruptAlarm">,
  progress: Progress,
  say: Say,
): Promise<Restored> {
  if (isLocked(folder))
    throw new BadSnapshot(
      `${folder} is in use by a running member; use keelson snapshot save, or stop the member`,
    );
  const disk = systemDisk();
  const logFolder = logFolderOf(resolve(folder));
  const ring = await openKeyRingWith(member.masterKeys ?? {}, folder, disk);
  if (ring.keys.active !== undefined) warnIfUnencrypted(folder, member, say);
  return makeDataDirectory(member, async (path, keys) => {
    // Opening a log or a database writes to it, and the folder may be the only copy.
    const [copy, snapshot] = [`${path}.source`, `${path}.snapshot`];
    disk.makeDirectory(copy);
    for (const name of disk.list(folder).filter((one) => /^state-\d+$/.test(one)))
      cpSync(join(folder, name), join(copy, name), { recursive: true, dereference: true });
    for (const name of disk.list(logFolder).filter((one) => segmentPattern.test(one)))
      cpSync(join(logFolder, name), join(copy, name), { dereference: true });
    try {
      using database = await replayLog(copy, ring, say);
      // The export omits what belongs to the old member, such as its fence and its data keys.
      new SnapshotWriter(database).writeFile(snapshot, half(progress, 0), keys);
    } catch (error) {
      if (!isDamagedData(error)) throw error;
      const reason = error.message
        .split(/\. (?=[A-Z])/, 1)[0]!
        .replaceAll(copy, error instanceof LogDamagedError ? logFolder : folder);
      throw new BadSnapshot(`cannot restore ${folder}: ${reason}; use a snapshot, a backup or another copy`);
    }
    rmSync(copy, { recursive: true });
    const facts = snapshotToDatabase(snapshot, path, half(progress, 1), {
      keys,
      compression: "by-level",
      ignoreCorruptAlarm: member.ignoreCorruptAlarm,
    });
    rmSync(snapshot);
    return facts;
  });
}

/** With `--wal-dir`, the log was set aside in that directory, under the same name. */
function logFolderOf(folder: string): string {
  const disk = systemDisk();
  const inside = join(folder, "log");
  if (existsSync(inside)) return inside;
  if (logExists(folder, disk)) return folder;
  const walDirectory = walDirectoryOf(dirname(folder), disk);
  const beside = walDirectory === undefined ? undefined : join(walDirectory, basename(folder));
  if (beside !== undefined && logExists(beside, disk)) return beside;
  throw new BadSnapshot(
    `${folder} has no Raft log; if the member uses --wal-dir, copy that directory to ${inside}. For data that ` +
      `a repair has set aside, copy its subdirectory ${basename(folder)} instead. To restore without the latest writes, create ${inside} as an empty directory`,
  );
}
