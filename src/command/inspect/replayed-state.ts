/** Opens the latest state of a data directory. After a crash, only the Raft log has the last second of writes. */
import type { Database } from "bun:sqlite";
import { chmodSync, constants, copyFileSync, existsSync, mkdirSync, renameSync } from "node:fs";
import { basename, dirname, join, relative, resolve } from "node:path";
import { attempt } from "../../base/attempt";
import type { MasterKeySources } from "../../base/crypto/master-key-source";
import { segmentPattern } from "../../bootstrap/first-state";
import { walDirectoryOf } from "../../bootstrap/managed/volume";
import { systemDisk } from "../../storage/disk";
import type { KeyRing } from "../../storage/encryption/key-ring";
import { openKeyRingWith } from "../../storage/encryption/open-ring";
import { hasRingFile } from "../../storage/encryption/ring-file";
import { logExists } from "../../storage/wal/open-log";
import { replayLog } from "../snapshot/replay-log";
import { copyDatabase, databasesIn, openTemporary } from "./stored-state";

/** Needs no master key for a directory that is not encrypted. */
export function ringToRead(directory: string, sources: MasterKeySources): Promise<KeyRing> {
  const disk = systemDisk();
  return openKeyRingWith(hasRingFile(directory, disk) ? sources : {}, directory, disk);
}

/** Undefined if the log is in a `--wal-dir` that the directory does not name. Only managed mode records it. */
export function findLogFolder(directory: string): string | undefined {
  const disk = systemDisk();
  const folder = resolve(directory);
  if (existsSync(join(folder, "log"))) return join(folder, "log");
  // A repair sets the log aside beside the database, or under the same name in the `--wal-dir`.
  const ofParent = attempt(() => walDirectoryOf(dirname(folder), disk));
  return [folder, walDirectoryOf(folder, disk), ofParent && join(ofParent, basename(folder))].find(
    (one) => one !== undefined && logExists(one, disk),
  );
}

/** Replays the log on a temporary copy. `say` gets a warning if the latest writes may still be missing. */
export function openReplayed(
  directory: string,
  logFolder: string,
  ring: KeyRing,
  say: (text: string) => void,
): Promise<Database> {
  return openTemporary(async (to) => {
    const copy = dirname(to);
    // The databases go first, so that the log of a running member reaches at least as far.
    for (const path of databasesIn(directory)) {
      const target = join(copy, relative(directory, path));
      mkdirSync(dirname(target));
      copyDatabase(path, target);
    }
    for (const name of systemDisk()
      .list(logFolder)
      .filter((one) => segmentPattern.test(one))
      .sort()) {
      try {
        copyFileSync(join(logFolder, name), join(copy, name), constants.COPYFILE_FICLONE);
        chmodSync(join(copy, name), 0o600);
      } catch (error) {
        // A running member removes its oldest segments.
        if ((error as NodeJS.ErrnoException).code !== "ENOENT") throw error;
      }
    }
    const database = await replayLog(copy, ring, say).catch((error: unknown) => {
      if (error instanceof Error) error.message = error.message.replaceAll(copy, () => directory);
      throw error;
    });
    const { filename } = database;
    database.run("PRAGMA wal_checkpoint(TRUNCATE)");
    database.close(true);
    renameSync(filename, to);
  }, ring.keys);
}
