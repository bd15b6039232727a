/** What the cluster replicates about backups. None of it is secret. */
import type { BackupSchedule } from "../server-options";
import { backupProgressKind, type RecordTable } from "../state/record-table";

export type Records = Pick<RecordTable, "get">;

export const scheduleRecord = ["backup", "schedule"] as const;

export interface StoredSchedule {
  /** Absent while backups are off. */
  readonly schedule?: BackupSchedule | undefined;
  readonly setAtMs: number;
  /** The flags that set the schedule last. The same flags do not set it again. */
  readonly flags?: string | undefined;
}

/** How far the backups to one destination have come. The record is named after the destination. */
export interface Progress {
  /** Marks the files of this cluster. A restored cluster begins a new series. */
  readonly series: string;
  readonly beganAtMs: number;
  /** No run that was due up to this time is open. Absent before the first one. */
  readonly doneUntilMs?: number;
  readonly newest?: {
    readonly name: string;
    readonly takenAtMs: number;
    readonly revision: number;
    readonly bytes: number;
    readonly tookMs: number;
  };
  /** Why the last backup, or the last attempt to archive the log, has failed. */
  readonly backupProblem?: string | undefined;
  readonly archiveProblem?: string | undefined;
}

export function storedSchedule(records: Records): StoredSchedule | undefined {
  const record = records.get(...scheduleRecord);
  return record && (JSON.parse(record.value) as StoredSchedule);
}

export function storedProgress(records: Records, destination: string): Progress | undefined {
  const record = records.get(backupProgressKind, destination);
  return record && (JSON.parse(record.value) as Progress);
}
