/** Decides which errors lead to a repair, and carries damage over an exit of the process. */
import { join } from "node:path";
import { hexId, type MemberId } from "../../base/ids";
import { MissingDatabaseError } from "../../member/snapshots/generations";
import type { Disk } from "../../base/ports";
import { isDamage } from "../../state/database/damage";
import { DatabaseDamagedError } from "../../storage/jobs/job-thread";
import { readWholeFile } from "../../storage/whole-files";
import { StateDatabaseError } from "../../storage/sqlite";
import { LogDamagedError } from "../../storage/wal/errors";

const noteName = "damage-found";
const noteBytesMax = 4_096;

/**
 * Whether an error proves that stored data differs from what was written. This is an allow-list: a repair discards the
 * data, so a new kind of error must never count as damage by accident.
 */
export function isDamagedData(error: unknown): error is Error {
  if (error instanceof StateDatabaseError) return isDamage(error.cause);
  const types = [LogDamagedError, MissingDatabaseError, DatabaseDamagedError];
  return isDamage(error) || types.some((type) => error instanceof type);
}

/**
 * Records damage that ends the process. A start reads all rows, but not every page, so it might not find the damage
 * again. The file is not synced: without it, the member only fails once more.
 */
export function noteDamage(dataDirectory: string, memberId: MemberId, reason: string, disk: Disk): void {
  if (disk.list(dataDirectory).includes(noteName)) return;
  const file = disk.open(join(dataDirectory, noteName), "create");
  try {
    file.write(0, Buffer.from(`${hexId(memberId)} ${reason}`).subarray(0, noteBytesMax));
  } finally {
    file.close();
  }
}

/** Removes the note. Returns its reason if it is about this member. */
export function takeDamageNote(
  dataDirectory: string,
  memberId: MemberId | undefined,
  disk: Disk,
): string | undefined {
  if (!disk.list(dataDirectory).includes(noteName)) return undefined;
  const path = join(dataDirectory, noteName);
  const text = readWholeFile(path, noteBytesMax, disk).toString();
  disk.remove(path);
  const [, id, reason] = /^(\w+) (.*)$/s.exec(text) ?? [];
  return memberId !== undefined && id === hexId(memberId) ? reason : undefined;
}
