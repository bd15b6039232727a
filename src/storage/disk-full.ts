/** Detects a full disk, also for I/O errors that do not name their cause. */
import type { Disk } from "../base/ports";
import { isFull, LogFullError } from "./wal/errors";

const littleBytes = 64 * 1024;

/** Whether the error, or one of its causes, names a full disk. */
export function saysFull(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  const codes = ["ENOSPC", "EDQUOT", "SQLITE_FULL", "SQLITE_IOERR_SHMSIZE"];
  const { code } = error as { code?: unknown };
  return error instanceof LogFullError || codes.includes(String(code)) || saysFull(error.cause);
}

/** Tests whether the disk is full by allocating 64 KiB in a temporary file at `path`, which must not exist. */
export function isDiskFull(disk: Disk, path: string): boolean {
  try {
    probeSpace(disk, path, littleBytes);
    return false;
  } catch (error) {
    return isFull(error);
  }
}

/** Throws unless a temporary file of this size can be created at `path`. */
export function probeSpace(disk: Disk, path: string, bytes: number): void {
  const file = disk.open(path, "create");
  try {
    file.allocate(bytes);
  } finally {
    file.close();
    disk.remove(path);
  }
}
