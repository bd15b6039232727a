/** Checks free disk space. A backup must not fill a disk that a member uses, or the member would refuse writes. */
import type { StatsFs } from "node:fs";
import { diskReserveBytes } from "../base/limits";
import { freeBytesOf, sizeBytesOf } from "../base/files/file-system-size";
import { BackupError } from "./backup-error";

export class NoFreeSpace extends BackupError {
  /** `reservedBytes` had to stay free. */
  constructor(
    folder: string,
    readonly reservedBytes: number,
  ) {
    super("unavailable", `${folder}: not enough free disk space`);
  }
}

/** The safety margin that backups and restores leave free. */
export function marginBytesOf(system: StatsFs): number {
  return Math.min(2 * diskReserveBytes, sizeBytesOf(system) / 4);
}

/** Throws unless `extraBytes` plus a safety margin are free. A file system that reports no size always passes. */
export function requireFreeSpace(folder: string, system: StatsFs, extraBytes = 0): void {
  const reservedBytes = extraBytes + marginBytesOf(system);
  if (freeBytesOf(system) < reservedBytes) throw new NoFreeSpace(folder, reservedBytes);
}
