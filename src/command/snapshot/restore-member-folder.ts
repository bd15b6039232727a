/**
 * `etcdutl snapshot restore`: restores a snapshot as a `member` folder in etcd's format. Runbooks move that folder into
 * place. Keelson takes it over at its next start, and etcd can start on it too.
 */
import { renameSync, rmSync } from "node:fs";
import { join } from "node:path";
import { handOver, rebase } from "../../bootstrap/first-state";
import { foundingTerm } from "../../member/membership/bootstrap";
import { databaseName, unfinishedName } from "../../member/snapshots/generations";
import { systemDisk } from "../../storage/disk";
import { saysFull } from "../../storage/disk-full";
import { writeEtcdDatabase, writeEtcdLog } from "../../storage/etcd-files/directory-writer";
import { segmentsIn } from "../../storage/etcd-files/log-records";
import { lockFileName } from "../../storage/lock";
import { BadSnapshot, checkDigest, convertSnapshot, half, type Progress } from "../../storage/snapshot-file";
import { openStateDatabase } from "../../storage/sqlite";
import {
  firstStateOf,
  inNewDirectory,
  requireEmpty,
  type Restored,
  restoredOf,
  type RestoreOptions,
} from "./restore";

/** @throws {BadSnapshot} */
export async function restoreMemberFolder(options: RestoreOptions, progress: Progress): Promise<Restored> {
  const { dataDirectory, walDirectory } = options;
  requireEmpty(options);
  if (walDirectory !== undefined && segmentsIn(walDirectory).length > 0) {
    throw new BadSnapshot(`--wal-dir: ${walDirectory} contains a member's Raft log; move it elsewhere first`);
  }
  const file = checkDigest(options.file, half(half(progress, 0), 0), options);
  const work = join(dataDirectory, unfinishedName);
  const [path, member] = [join(work, databaseName), join(work, "member")];
  const disk = systemDisk();
  return inNewDirectory(dataDirectory, () => {
    rmSync(work, { recursive: true, force: true });
    try {
      disk.makeDirectory(work);
      const origin = convertSnapshot(options.file, file, path, half(half(progress, 0), 1), options);
      const state = firstStateOf(options, origin.sha256);
      const contents = rebase(path, state);
      const { members, identity } = state.founding;
      using database = openStateDatabase(path);
      writeEtcdDatabase(database, member, members, half(progress, 1));
      const log = walDirectory ?? join(member, "wal");
      writeEtcdLog(member, log, members, { ...identity, term: foundingTerm });
      for (const made of [member, log, join(dataDirectory, lockFileName)]) handOver(made, dataDirectory);
      renameSync(member, join(dataDirectory, "member"));
      disk.syncDirectory(dataDirectory);
      return restoredOf(options, { ...state, ...contents }, origin.alarms);
    } catch (error) {
      if (!saysFull(error)) throw error;
      throw new BadSnapshot(
        `not enough free space in ${dataDirectory}: the restore requires twice the size of the snapshot`,
        {
          cause: error,
        },
      );
    } finally {
      rmSync(work, { recursive: true, force: true });
    }
  });
}
