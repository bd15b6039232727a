/**
 * Finds the newest copy of the data: a backup, a snapshot stored on a member, or one that a client downloaded.
 */
import { readdir, readFile, writeFile } from "node:fs/promises";
import { join, resolve } from "node:path";
import { backupProblems, type DestinationHealth, type ScheduleReport } from "../../backup/health";
import { attempt } from "../../base/attempt";
import {
  backupProgressKind,
  hasEncryptionChoice,
  type Records,
  storedRecipients,
  storedSchedule,
} from "../../state/backup-records";

/** The file that records the last snapshot download. It is informational: not synced, and ignored if unreadable. */
const downloadName = "last-download.json";

interface Taken {
  readonly takenAtMs: number;
  readonly revision: number;
}

export interface LastBackup extends Taken {
  /** Where the backup is, such as "stored on m1". All users see this text, so it must not name a folder or bucket. */
  readonly place: string;
  readonly scheduled?: boolean;
  /** Whether it is in a member's data directory, and would be lost with it. */
  readonly inDataDirectory: boolean;
}
export type BackupPlace = Omit<LastBackup, keyof Taken>;

function newest<Backup extends Taken>(backups: readonly (Backup | undefined)[]): Backup | undefined {
  return backups.filter((backup) => backup !== undefined).sort((a, b) => b.takenAtMs - a.takenAtMs)[0];
}

/** Only what the schedule has written is called a backup. */
export function copyKind({ scheduled }: BackupPlace): "backup" | "snapshot" {
  return scheduled === true ? "backup" : "snapshot";
}

/** Whether backups are scheduled, but no destination has one that can be restored. */
export function isUnrestorable(report: {
  readonly lastBackup?: BackupPlace | null | undefined;
  readonly backupSchedule?: { readonly problem?: string | undefined } | null | undefined;
}): boolean {
  return report.lastBackup?.scheduled !== true && report.backupSchedule?.problem === "unrestorable";
}

/** The newest backup. One in a data directory is chosen only if there is no other. */
export function lastBackupOf(backups: readonly (LastBackup | undefined)[]): LastBackup | undefined {
  return newest(backups.filter((backup) => backup && !backup.inDataDirectory)) ?? newest(backups);
}

/** Records that a client has downloaded a complete snapshot, unless it has a newer one. Never rejects. */
export async function noteDownload(dataDirectory: string, { takenAtMs, revision }: Taken): Promise<void> {
  const path = join(dataDirectory, downloadName);
  const before = await described(path);
  if (before !== undefined && before.takenAtMs > takenAtMs && before.takenAtMs <= Date.now()) return;
  await writeFile(path, JSON.stringify({ takenAtMs, revision }), { mode: 0o600 }).catch(() => {});
}

async function described(path: string) {
  try {
    const {
      name = "",
      takenAtMs,
      revision,
    } = JSON.parse(await readFile(path, "utf8")) as Taken & { name?: string };
    return Number.isFinite(takenAtMs) && Number.isFinite(revision)
      ? { name, takenAtMs, revision }
      : undefined;
  } catch {
    return undefined;
  }
}

/** The last snapshot that a client downloaded, whose `name` is "". Otherwise the newest stored one. Never rejects. */
export async function lastSnapshotIn(dataDirectory: string) {
  const folder = join(dataDirectory, "snapshots");
  const files = await readdir(folder).catch(() => []);
  // File names are the member id followed by the time, so they sort by age.
  const kept = files
    .filter((file) => file.endsWith(".json"))
    .sort()
    .slice(-1)
    .map((file) => join(folder, file));
  const found = await Promise.all([join(dataDirectory, downloadName), ...kept].map(described));
  return found.find((one) => one !== undefined);
}

/** Adds the location to a result of {@link lastSnapshotIn}. */
export function placed(
  snapshot: (Taken & { readonly name: string }) | undefined,
  member: string,
): LastBackup | undefined {
  if (snapshot === undefined) return undefined;
  const inDataDirectory = snapshot.name !== "";
  return {
    ...snapshot,
    inDataDirectory,
    place: `${inDataDirectory ? "stored on" : "downloaded from"} ${member}`,
  };
}

/** Returns the newest scheduled backup, and the worst state of any destination. Undefined if there is no schedule. */
export function scheduledBackups(records: Records, all: readonly DestinationHealth[], dataDirectory: string) {
  if (all.length === 0) return undefined;
  const backup = lastBackupOf(
    all.map(({ destination, newest: last }) => {
      const inDataDirectory = `${destination}/`.startsWith(`${resolve(dataDirectory)}/`);
      const place = inDataDirectory ? "stored on this member" : "in a scheduled destination";
      return (
        last && {
          takenAtMs: last.takenAtMs,
          revision: last.revision,
          place,
          scheduled: true,
          inDataDirectory,
        }
      );
    }),
  );
  const problem = backupProblems.find((kind) => all.some((health) => health[kind] === true));
  const ageMs = Math.max(...all.map(({ recoveryPointAgeMs = Infinity }) => recoveryPointAgeMs));
  const everUsed = records.list(backupProgressKind);
  const unencryptedBackups = everUsed.reduce((sum, { value }) => sum + (value.unencryptedBackups ?? 0), 0);
  const report: ScheduleReport = {
    overdue: all.some(({ overdue }) => overdue),
    ...(ageMs < Infinity && { recoveryPointAgeMs: ageMs }),
    ...(problem && { problem }),
    ...(all.every(({ isUnguarded }) => isUnguarded) && { unguarded: true }),
    ...(all.some(({ paused }) => paused) && { paused: true }),
    ...(attempt(() => storedSchedule(records))?.schedule?.logInterval === "off" && { logArchiveOff: true }),
    ...(storedRecipients(records).length > 0 && { encrypted: true, unencryptedBackups }),
    ...(isUnencryptedByChoice(records) && { unencryptedByChoice: true }),
    ...(all.some(({ unconfirmed }) => unconfirmed) && { checkUnfinished: true }),
  };
  return { newest: backup, report };
}

function isUnencryptedByChoice(records: Records): boolean {
  return storedRecipients(records).length === 0 && hasEncryptionChoice(storedSchedule(records));
}
