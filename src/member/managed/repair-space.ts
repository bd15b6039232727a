/** Decides whether a disk can hold a fresh copy of the data beside the old one. */
import { bytesOf, written } from "../../base/text/format";
import { diskReserveBytes } from "../../base/limits";
import type { DurableLog } from "../../storage/wal/types";
import { printable } from "./admission";
import type { FreeSpace, Waiting } from "./protocol";

/** A new log allocates its first segment and a spare one. */
const newLogBytes = 32 * 1024 ** 2;
/** The need is rounded up to this, so that the message does not change with each write. */
const stepBytes = 1024 ** 2;

export function freeSpace(directory: string, freeBytes: number, logDirectory: string | undefined): FreeSpace {
  return {
    directory: printable(directory),
    // JSON has no infinity.
    freeBytes: Math.min(freeBytes, Number.MAX_SAFE_INTEGER),
    holdsLog: logDirectory === undefined,
  };
}

export function spaceObstacle(
  name: string,
  space: FreeSpace | undefined,
  databaseBytes: number,
  log: Pick<DurableLog, "firstIndex" | "sizeBytes">,
): Waiting | undefined {
  if (space === undefined) return undefined;
  // While the leader has its whole log, a learner replays that instead of receiving a snapshot.
  const isReplayed = log.firstIndex <= 1;
  const logBytes = space.holdsLog ? newLogBytes + (isReplayed ? log.sizeBytes : 0) : 0;
  const neededBytes = databaseBytes + logBytes + (isReplayed ? 0 : diskReserveBytes);
  if (space.freeBytes >= neededBytes) return undefined;
  const needed = written(bytesOf(Math.ceil(neededBytes / stepBytes) * stepBytes));
  const message =
    `the repair of ${name} requires ${needed} of free disk space in ${space.directory} for a second copy of ` +
    "the data; free up space, enlarge the disk, or move the contents of that directory to another disk";
  return { reason: "disk", message };
}
