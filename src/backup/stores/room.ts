/**
 * Checks free disk space. Backups may share a disk with a member, which refuses writes when space runs low.
 */
import type { StatsFs } from "node:fs";
import { diskReserveBytes } from "../../limits";
import { BackupError } from "../backup-error";

/** Leaves twice the member's reserve free. Mounts that do not know their size report 0, and pass. */
export function requireRoom(folder: string, { bavail, blocks, bsize }: StatsFs): void {
  if (bavail * bsize < Math.min(2 * diskReserveBytes, (blocks * bsize) / 4))
    throw new BackupError("unavailable", `${folder}: the disk has no room; free some space`);
}
