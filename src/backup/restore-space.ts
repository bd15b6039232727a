/** How much disk space a restore from backups takes. */
import { statfsSync } from "node:fs";
import { cipherOverheadBytes } from "../base/crypto/cipher";
import { freeBytesOf } from "../base/files/file-system-size";
import { bytesOf, written } from "../base/text/format";
import { BackupError } from "../destination/backup-error";
import { NoFreeSpace } from "../destination/free-space";
import type { Store } from "../destination/store";
import type { StateMachine } from "../state/state-machine";
import { readSegment } from "./encryption";
import type { RestorePlan } from "./restore-plan";
import { stateOfSegment } from "./segment";

/** Rows may compress less well than in the original. */
const growthFactor = 1.25;
/** For SQLite's WAL during the replay. */
const walBytes = 8 * 1024 ** 2;

/** The size of the database without free pages, plus what the encryption of a temporary copy adds to each row. */
export function databaseBytesOf(state: Pick<StateMachine, "sizes" | "store">): number {
  return state.sizes().inUseBytes + cipherOverheadBytes * state.store.rows.totals.count;
}

/** Estimates the space for a restore from the result of {@link databaseBytesOf}. */
export function restoreBytesOf(databaseBytes: number): number {
  return Math.ceil(growthFactor * databaseBytes + Math.min(databaseBytes, walBytes));
}

export function isDiskFull(error: unknown): boolean {
  return ["ENOSPC", "EDQUOT", "SQLITE_FULL"].includes(String((error as { code?: unknown }).code));
}

/** Runs `restore`. If the disk of `folder` is too small, the error says how much space is required. */
export async function explainingSpace<Result>(
  store: Store,
  { backup, segments }: RestorePlan,
  folder: string,
  restore: () => Promise<Result>,
): Promise<Result> {
  const freeBytes = freeBytesOf(statfsSync(folder));
  try {
    return await restore();
  } catch (error) {
    if (!(error instanceof NoFreeSpace) && !isDiskFull(error)) throw error;
    const last = segments.findLast(({ revision }) => revision !== 0);
    const end =
      last &&
      (await readSegment(store, last).then(
        ({ file }) => stateOfSegment(file),
        () => undefined,
      ));
    const neededBytes =
      restoreBytesOf(Math.max(backup.databaseBytes ?? backup.bytes, end?.databaseBytes ?? 0)) +
      (error instanceof NoFreeSpace ? error.reservedBytes : 0);
    const [needed, free] = [neededBytes, freeBytes].map((bytes) => written(bytesOf(bytes)));
    const amount =
      neededBytes > freeBytes
        ? `${backup.databaseBytes === undefined ? "up to" : "about"} ${needed}, but only ${free} is available`
        : `more than the ${free} that was available`;
    throw new BackupError(
      "unavailable",
      `${folder}: not enough free disk space: the restore requires ${amount}`,
    );
  }
}
