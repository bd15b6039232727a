/**
 * Manages the folders `state-N` of a data directory. Each holds one generation of the state database, and one of them
 * is current. A received or restored snapshot is built in the folder with the next number.
 *
 * After a crash, a new generation counts as current only if its installation reached this point:
 * - For a snapshot from the leader: the snapshot is noted in the Raft log.
 * - For a restore: the folder of the previous generation has been moved away.
 */
import type { Database } from "bun:sqlite";
import { dirname, join } from "node:path";
import type { LogIndex } from "../../base/ids";
import { sliceBudgetMs } from "../../base/limits";
import { LoadingState } from "../../state/database/generation";
import { StateMachine } from "../../state/state-machine";
import type { RecoveredLog } from "../../storage/wal/types";
import type { Ports } from "../ports";
import type { Clock, Disk, DiskFile } from "../../base/ports";
import { keepData } from "../../base/text/keep-data";
import { ExplainedError } from "../../base/explained-error";

const folderPattern = /^state-([1-9]\d*)$/;
export const databaseName = "state.db";
/** The name of the database while a restore builds it. */
const incomingName = "state.db.incoming";
const firstGeneration = 1;
/** The folder in a data directory where a restore prepares the first generation. */
export const unfinishedName = ".restoring";

/** `removeOpenGeneration` truncates the database file by this many bytes per step. */
const shrinkBytes = 8 * 1024 ** 2;

function folderOf(dataDirectory: string, generation: number): string {
  return join(dataDirectory, `state-${generation}`);
}

/** The path of a generation's database. */
export function databasePathOf(dataDirectory: string, generation: number): string {
  return join(folderOf(dataDirectory, generation), databaseName);
}

/** The path at which a restore builds a file before it becomes this generation's database. */
export function incomingPathOf(dataDirectory: string, generation: number): string {
  return join(folderOf(dataDirectory, generation), incomingName);
}

/** The generation of the database at this path. */
export function generationOf(databasePath: string): number {
  return Number(folderPattern.exec(dirname(databasePath).split("/").at(-1)!)![1]);
}

/** The generations that have a folder, sorted. Some folders may have no database. */
function foldersIn(dataDirectory: string, disk: Disk): number[] {
  const matches = disk.list(dataDirectory).map((name) => folderPattern.exec(name));
  return matches.flatMap((match) => (match === null ? [] : [Number(match[1])])).sort((a, b) => a - b);
}

/** Whether a generation other than the current one exists, because it is being built or removed. */
export function hasOtherGenerations(databasePath: string, disk: Disk): boolean {
  return foldersIn(dirname(dirname(databasePath)), disk).length > 1;
}

/** The start of the Raft log, and the last snapshot recorded in it. The database must not be behind either of them. */
export type LogFindings = Pick<RecoveredLog, "start" | "snapshot">;

/** The database was deleted, or replaced by an older one, and the log cannot make up for it. */
export class MissingDatabaseError extends ExplainedError {}

/**
 * Opens the current database. This is the oldest `state-N` from which the Raft log can continue: its applied index must
 * be at least `start.index` and at least `snapshot.index`. Any older folder was replaced by a snapshot. Any newer
 * folder is left over from an unfinished snapshot installation.
 */
export function openGeneration(
  dataDirectory: string,
  { start, snapshot }: LogFindings,
  ports: Pick<Ports, "disk" | "openDatabase">,
): { readonly database: Database; readonly path: string } {
  const { disk } = ports;
  const needed = Math.max(start.index, snapshot?.index ?? 0);
  let newestIndex: LogIndex | undefined;
  for (const generation of foldersIn(dataDirectory, disk)) {
    const path = databasePathOf(dataDirectory, generation);
    if (!disk.list(dirname(path)).includes(databaseName)) continue;
    const database = ports.openDatabase(path);
    const index = closingOnError(database, () => StateMachine.appliedIndexOf(database));
    if (index >= needed) return { database, path };
    newestIndex = index;
    database.close();
  }
  if (needed > 0) {
    const found =
      newestIndex === undefined
        ? "there is no state database"
        : `the newest state database ends at entry ${newestIndex}`;
    throw new MissingDatabaseError({
      problem: `${found} in ${dataDirectory}, but the log no longer contains the entries up to ${needed}`,
      advice:
        "restore the deleted files, or remove this member from the cluster and add it again with an empty " +
        `--data-dir. ${keepData}`,
    });
  }
  const path = databasePathOf(dataDirectory, firstGeneration);
  disk.makeDirectory(dirname(path));
  // Makes the new folder durable. Once the log is truncated, the database in it is the only copy of the data.
  disk.syncDirectory(dataDirectory);
  return { database: ports.openDatabase(path), path };
}

/** A managed process outlives a failed start, and an open file would keep its disk space after it is deleted. */
export function closingOnError<Result>(database: Database, read: () => Result): Result {
  try {
    return read();
  } catch (error) {
    database.close();
    throw error;
  }
}

/**
 * Removes all generations except the one at `keptPath`. The others were either replaced by a snapshot or never
 * completely received.
 */
export async function removeOtherGenerations(
  dataDirectory: string,
  keptPath: string,
  disk: Disk,
): Promise<void> {
  const kept = generationOf(keptPath);
  for (const generation of foldersIn(dataDirectory, disk)) {
    if (generation !== kept) await removeGeneration(dataDirectory, generation, disk);
  }
}

/**
 * Builds the key index in slices, so that other work can run in between. `check` is called between slices, and
 * may throw to abort. The database is closed after an error.
 */
export async function loadInSlices(
  database: Database,
  clock: Clock,
  check: () => void,
): Promise<LoadingState> {
  try {
    const loading = new LoadingState(database);
    for (let sliceAtMs = clock.monotonicMs(); !loading.step();) {
      if (clock.monotonicMs() - sliceAtMs < sliceBudgetMs / 2) continue;
      await new Promise<void>((resolve) => clock.defer(resolve));
      check();
      sliceAtMs = clock.monotonicMs();
    }
    return loading;
  } catch (error) {
    database.close();
    throw error;
  }
}

/** Removes a generation's folder, if an earlier attempt to create the generation left one behind. */
export async function discardGeneration(
  dataDirectory: string,
  generation: number,
  disk: Disk,
): Promise<void> {
  if (foldersIn(dataDirectory, disk).includes(generation))
    await removeGeneration(dataDirectory, generation, disk);
}

/** Removes the folder of a generation whose database is not open. */
async function removeGeneration(dataDirectory: string, generation: number, disk: Disk): Promise<void> {
  const folder = folderOf(dataDirectory, generation);
  const names = disk.list(folder);
  // The database file is removed before its WAL. In the other order, a crash could leave a database that looks
  // valid but lacks its last commits.
  if (names.includes(databaseName)) {
    await disk.removeLater(join(folder, databaseName));
    await disk.syncDirectoryLater(folder);
  }
  for (const name of names) if (name !== databaseName) await disk.removeLater(join(folder, name));
  await disk.syncDirectoryLater(folder);
  disk.removeDirectory(folder);
  await disk.syncDirectoryLater(dataDirectory);
}

/**
 * Removes a generation whose database is still open. `close` closes the database. The file is unlinked first, so that
 * SQLite does not write to it on close. The file is then truncated in steps, because freeing a large file in one call
 * would block the event loop.
 */
export async function removeOpenGeneration(
  dataDirectory: string,
  generation: number,
  disk: Disk,
  pause: () => Promise<void>,
  close: () => void,
): Promise<void> {
  const path = databasePathOf(dataDirectory, generation);
  let file: DiskFile | undefined;
  try {
    file = disk.open(path, "open");
    disk.remove(path);
    await disk.syncDirectoryLater(dirname(path));
    for (let size = file.size(); size > 0; size -= shrinkBytes) {
      file.truncate(Math.max(0, size - shrinkBytes));
      await pause();
    }
  } finally {
    // SQLite must close before `file` does. Closing any descriptor of a file releases all POSIX locks of the
    // process on that file, including SQLite's.
    close();
    file?.close();
  }
  await removeGeneration(dataDirectory, generation, disk);
}
