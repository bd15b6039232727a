/** Checks free disk space before the database is copied, so that enough remains for SQLite and the Raft log. */
import { diskReserveBytes } from "../../base/limits";
import { bytesOf, written } from "../../base/text/format";
import { systemDisk } from "../disk";
import { DatabaseFullError } from "./job-thread";

/** @throws {DatabaseFullError} if writing `bytes` to the folder would leave less than `diskReserveBytes` free. */
export function refuseWithoutSpace(folder: string, bytes: number): void {
  const neededBytes = bytes + diskReserveBytes;
  const freeBytes = systemDisk().freeBytes(folder);
  if (freeBytes >= neededBytes) return;
  throw new DatabaseFullError(
    `${written(bytesOf(neededBytes))} of free space is required in ${folder}, but only ${written(bytesOf(freeBytes))} is available`,
  );
}
