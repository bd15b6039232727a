/**
 * Decides what a `member` folder of etcd in the data directory means, or its absence. etcd's runbooks restore, wipe and
 * roll back a member by replacing that folder. After any of them, Keelson must not continue with its previous data.
 */
import { existsSync, statSync } from "node:fs";
import { join, resolve } from "node:path";
import { messageOf } from "../base/errors";
import {
  datedName,
  finishReplacement,
  hasOwnData,
  moveDataAside,
  unfinishedReplacement,
} from "./previous-data";
import type { Disk } from "../base/ports";
import { EtcdDirectory } from "../storage/etcd-files/directory";
import { createMarker, fence, isFenced } from "../storage/etcd-files/fence";
import {
  hasChangedSince,
  isNewerThan,
  readTakenNote,
  retiredNoteName,
} from "../storage/etcd-files/taken-note";
import { takeOver, type Report, type TakeOverOptions } from "./take-over";
import { keepData } from "../base/text/keep-data";

export interface TakeOverIo {
  readonly disk: Disk;
  readonly report: Report;
  /** Called whenever a takeover advances. */
  readonly progressed?: () => void;
}

/** Errors of a read-only mount, a mount point or a full disk. None of them should keep a member from starting. */
const unchangeableCodes = new Set(["EROFS", "EACCES", "EPERM", "EBUSY", "ENOSPC", "EDQUOT"]);

/**
 * For a member with data: whether etcd's files in `from` are a restore that is to replace it. False if they are the
 * files that were taken over, or belong to an unrelated etcd. Throws in all other cases.
 */
export function isReplacement(from: string, options: TakeOverOptions, disk: Disk): boolean {
  const { dataDirectory } = options;
  const member = resolve(from, "member");
  const note = readTakenNote(dataDirectory);
  const wasTaken = note?.member === member;
  if (!wasTaken && isBlank(member, disk)) return false;
  const isUnchanged = wasTaken && !isRetired(dataDirectory, disk) && !hasChangedSince(note);
  if (isUnchanged && !isNewerThan(note)) return false;
  const isInDataDirectory = from === dataDirectory;
  if (isFreshlyRestored(from, options)) {
    // Earlier releases ignored a restored folder and wrote no fence. So without one, the folder may be long outdated.
    if (isInDataDirectory && isFenced(dataDirectory)) return true;
  } else {
    const isUnrelated = !wasTaken && !isInDataDirectory;
    if (isUnchanged || isUnrelated) return false;
  }
  throw conflictingDataError(from, wasTaken, options, disk);
}

/** Builds the error that tells the operator to choose between etcd's data in `from` and Keelson's data. */
function conflictingDataError(from: string, wasTaken: boolean, options: TakeOverOptions, disk: Disk): Error {
  const { dataDirectory, walDirectory } = options;
  const member = resolve(from, "member");
  const problem = wasTaken
    ? `${member} has changed since Keelson migrated it: etcd has run on it, or a backup was restored there`
    : `${member} contains etcd data, but ${dataDirectory} also contains Keelson data`;
  const log = walDirectory === undefined ? join(dataDirectory, "log") : `Keelson's log in ${walDirectory}`;
  const needsMarker = from === dataDirectory && isRetired(dataDirectory, disk);
  return new Error(
    `${problem}. To keep Keelson's data, move ${member} away${needsMarker ? ` and run: touch ${member}` : ""}. ` +
      `To use etcd's data instead, move ${join(dataDirectory, "state-*")} and ${log} away`,
  );
}

/** Whether the folder has an empty database file and no log, so that there is nothing to choose. */
function isBlank(member: string, disk: Disk): boolean {
  const bytes = statSync(join(member, "snap", "db"), { throwIfNoEntry: false })?.size;
  return bytes === 0 && !holdsLogOfEtcd(join(member, "wal"), disk);
}

export function isFreshlyRestored(from: string, { walDirectory }: TakeOverOptions): boolean {
  try {
    using directory = new EtcdDirectory(from, walDirectory);
    return directory.isFreshlyRestored;
  } catch {
    // Files that are incomplete, damaged or in use are not a restore. The caller refuses them.
    return false;
  }
}

/** Replaces the member's data by the restored `member` folder. Continues where an earlier start was interrupted. */
export async function replaceData(options: TakeOverOptions, io: TakeOverIo): Promise<void> {
  const { dataDirectory } = options;
  const { disk } = io;
  const begun = unfinishedReplacement(dataDirectory, disk);
  if (begun?.isMoved !== true || !hasOwnData(options, disk)) {
    if (begun !== undefined && etcdData(dataDirectory, disk) === undefined) {
      throw new Error(
        `a restore was interrupted, and ${join(dataDirectory, "member")} is missing. Put the restored directory back. To ` +
          `keep the previous data instead, move the contents of ${begun.folder} up one level and remove that folder`,
      );
    }
    await moveDataAside(options, disk);
    await takeOver(dataDirectory, options, io.report, io.progressed);
  }
  io.report("replaced this member's data with the restored member directory", {
    previousData: finishReplacement(options, disk),
  });
}

/** Throws if the file that stands in for etcd's `member` folder was deleted, which is how runbooks wipe a member. */
export function refuseWipedMember({ dataDirectory, walDirectory }: TakeOverOptions, disk: Disk): void {
  const member = resolve(dataDirectory, "member");
  if (readTakenNote(dataDirectory)?.member !== member || !isRetired(dataDirectory, disk)) return;
  if (existsSync(member) && !isEmptyFolder(member, disk)) return;
  const directories = walDirectory === undefined ? dataDirectory : `${dataDirectory} and ${walDirectory}`;
  throw new Error(
    `${member} was removed, but that does not wipe a Keelson member, whose data is stored separately. ` +
      `To wipe the member, empty ${directories}. ${keepData}. ` +
      `To start with its data instead, run: rm -df ${member}; touch ${member}`,
  );
}

function isEmptyFolder(path: string, disk: Disk): boolean {
  return existsSync(`${path}/.`) && disk.list(path).length === 0;
}

function isRetired(dataDirectory: string, disk: Disk): boolean {
  return disk.list(dataDirectory).includes(retiredNoteName);
}

/**
 * Fences the directory that was taken over, and renames its `member` folder. Each step can be repeated, and the fence
 * comes first, so that etcd cannot start between any two of them.
 */
export async function retireEtcdFiles(
  { dataDirectory, walDirectory }: TakeOverOptions,
  etcdDefaultDirectory: string | undefined,
  { disk, report }: TakeOverIo,
): Promise<void> {
  const member = readTakenNote(dataDirectory)?.member;
  const from = [dataDirectory, etcdDefaultDirectory].find(
    (path) => path && resolve(path, "member") === member,
  );
  if (member === undefined || from === undefined || !existsSync(from) || isRetired(dataDirectory, disk))
    return;
  try {
    await fence(from, disk);
    // Keelson's own log may be inside that folder.
    if (walDirectory !== undefined && `${resolve(walDirectory)}/`.startsWith(`${member}/`)) return;
    if (existsSync(`${member}/.`)) {
      const keptAs = join(from, datedName(from, "member.etcd", disk));
      disk.rename(member, keptAs);
      disk.syncDirectory(from);
      report("renamed etcd's files; delete them when you no longer need them", { keptAs });
    }
    await createMarker(from, "member", disk);
    await createMarker(dataDirectory, retiredNoteName, disk);
  } catch (error) {
    if (!unchangeableCodes.has(String((error as NodeJS.ErrnoException).code))) throw error;
    report("could not rename etcd's files; they are outdated, so do not start etcd on them", {
      member,
      error: messageOf(error),
    });
  }
}

/**
 * The path of etcd's data in a data directory, if there is any. Empty folders do not
 * count, because nothing can be lost.
 */
export function etcdData(dataDirectory: string, disk: Disk): string | undefined {
  const member = join(dataDirectory, "member");
  const hasState = namesIn(join(member, "snap"), disk).some(
    (name) => name === "db" || name.endsWith(".snap"),
  );
  return hasState || holdsLogOfEtcd(join(member, "wal"), disk) ? member : undefined;
}

/** Whether a directory has files named like etcd's WAL segments: `<sequence>-<first index>.wal`. */
export function holdsLogOfEtcd(directory: string, disk: Disk): boolean {
  return namesIn(directory, disk).some((name) => /^[0-9a-f]{16}-[0-9a-f]{16}\.wal$/.test(name));
}

/**
 * Like {@link Disk.list}, but empty when the path is a file, because an unrelated file may have the name of an
 * etcd folder, such as `member`.
 */
function namesIn(directory: string, disk: Disk): string[] {
  try {
    return disk.list(directory);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === "ENOTDIR") return [];
    throw error;
  }
}
