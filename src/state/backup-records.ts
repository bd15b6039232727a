/** The backup schedule and its progress, stored as replicated named records. They contain no credentials. */
import { backupProgressKind, type RecordTable } from "./database/named-records";

export type Records = Pick<RecordTable, "get">;

export const scheduleRecord = ["backup", "schedule"] as const;

/** A validated backup schedule. The values have the syntax of the flags. */
export interface BackupSchedule {
  readonly when: string;
  readonly to: readonly string[];
  readonly keep: string;
  /** How often the Raft log is archived: a duration, or "off". */
  readonly logInterval: string;
  /** A duration, or "auto". An alarm is raised when the newest good backup is older than this. */
  readonly maxAge: string;
}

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

/** The backups that a cluster has started to write. See `backup/ownership.ts`. */
export interface Claims {
  readonly recent: readonly { readonly name: string; readonly appliedIndex: number }[];
  /** The backups up to this log index are also the cluster's own. */
  readonly olderUpToIndex: number;
}

/** The status of the backups to one destination. The record's name is the destination. */
export interface Progress {
  /** The id of this cluster's backup series, used in the file names. A restored cluster gets a new id. */
  readonly series: string;
  readonly beganAtMs: number;
  /** The log index at which the series started. Absent if a release before 0.3.0 started it. */
  readonly beganAtIndex?: number | undefined;
  /** Why this series has replaced another one. */
  readonly notice?: string | undefined;
  readonly claims?: Claims;
  /** The `Origin.directory` of the members that have written to the series, by member id. */
  readonly directories?: Readonly<Record<string, string>> | undefined;
  /** For a folder: the mount point of its file system at the last backup. */
  readonly mountPoint?: string | undefined;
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
  /** Why the last check could not confirm that a restore would succeed. */
  readonly checkProblem?: string | undefined;
  /** Why old files could not be removed after the last backup. */
  readonly cleanupProblem?: string | undefined;
  /** A backup that a check found missing or damaged, or the log after it. It counts only while it is the newest. */
  readonly lost?: { readonly name: string; readonly problem: string } | undefined;
}

export function storedSchedule(records: Records): StoredSchedule | undefined {
  const record = records.get(...scheduleRecord);
  return record && (JSON.parse(record.value) as StoredSchedule);
}

export function storedProgress(records: Records, destination: string): Progress | undefined {
  const record = records.get(backupProgressKind, destination);
  return record && (JSON.parse(record.value) as Progress);
}
