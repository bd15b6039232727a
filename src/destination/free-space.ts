/** Checks free disk space. A backup must not fill a disk that a member uses, or the member would refuse writes. */
import type { StatsFs } from "node:fs";
import { diskReserveBytes } from "../base/limits";
import { freeBytesOf, sizeBytesOf } from "../base/files/file-system-size";
import { BackupError } from "./backup-error";

/** Throws unless `extraBytes` plus a safety margin are free. A file system that reports no size always passes. */
export function requireFreeSpace(folder: string, system: StatsFs, extraBytes = 0): void {
  if (freeBytesOf(system) < extraBytes + Math.min(2 * diskReserveBytes, sizeBytesOf(system) / 4))
    throw new BackupError("unavailable", `${folder}: not enough free disk space`);
}
