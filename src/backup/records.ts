/** The backup schedule and its progress, stored as replicated named records. They contain no credentials. */
import type { BackupSchedule } from "../server-options";
import { backupProgressKind, type RecordTable } from "../state/record-table";

export type Records = Pick<RecordTable, "get">;

export const scheduleRecord = ["backup", "schedule"] as const;

export interface StoredSchedule {
  /** Absent while backups are off. */
  readonly schedule?: BackupSchedule | undefined;
  readonly setAtMs: number;
  /**
   * The command-line backup flags that last set the schedule. A restart with the same flags does not overwrite the
   * schedule.
   */
  readonly flags?: string | undefined;
}

/** The status of the backups to one destination. The record's name is the destination. */
export interface Progress {
  /** The id of this cluster's backup series, used in the file names. A restored cluster gets a new id. */
  readonly series: string;
  readonly beganAtMs: number;
  /**
   * The schedule is fulfilled up to this time, so the next backup is due later. Absent before the schedule's first
   * backup.
   */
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
