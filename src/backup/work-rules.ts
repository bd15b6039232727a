/**
 * Decides which work the leader starts for a destination: a backup, an upload of the Raft log to the archive, or a check
 * that the stored files can still be restored. `runner.ts` evaluates these rules about once a second.
 */
import type { Progress } from "../state/backup-records";
import { checkIntervalMs } from "./checker";
import { hasOtherRecipients, lossOf } from "./health";

export type Work = "backup" | "archive" | "check";

/** How early archiving may start. Without this margin, a slightly early tick would delay archiving by a second. */
const archiveEarlyMs = 500;
const retryMsMin = 1_000;
const retryMsMax: Readonly<Record<Work, number>> = {
  backup: 5 * 60_000,
  archive: 5 * 60_000,
  check: checkIntervalMs,
};

/** What may have changed since the newest backup. A series is the backups and the log of one history of a cluster. */
export interface BaseFacts {
  /** The store was reset for a migration after the series began. */
  readonly predatesReset: boolean;
  /** A check has found series that were copied here from the cluster's other destinations. */
  readonly hasCopiedSeries: boolean;
  readonly isStandby: boolean;
  /** The public keys to which new files are encrypted, and how often they have changed. */
  readonly recipients: readonly string[];
  readonly recipientChanges: number;
}

/** Whether a backup is needed regardless of the schedule, because the newest one is not a suitable base for a restore. */
export function needsNewBase(progress: Progress, facts: BaseFacts): boolean {
  // Revisions are used again after a reset, so a new series must start.
  if (facts.predatesReset) return true;
  // A recovery cannot order copied series until a new manifest names them.
  if (facts.hasCopiedSeries) return true;
  // A backup from before a promotion could be recovered as a standby, and at a revision that clients have long passed.
  if (progress.newest?.isOfStandby === true && !facts.isStandby) return true;
  // The current identities (private keys) must be enough to restore the latest state.
  if (hasOtherRecipients(progress, facts.recipients, facts.recipientChanges)) return true;
  // Earlier releases do not count recipient changes, so the log after their backups may be encrypted to unknown keys.
  return progress.newest !== undefined && progress.newest.recipientChanges === undefined;
}

/** Whether a backup is needed because one is due, was lost or has failed. `dueMs` is set if a scheduled run is due. */
export function isBackupOwed(progress: Progress, dueMs: number | undefined): boolean {
  if (dueMs !== undefined || lossOf(progress) !== undefined) return true;
  // A failed backup outside the schedule is repeated too. Otherwise its error would stay until the next run.
  return progress.backupProblem !== undefined;
}

/** All times are on the monotonic clock, and are `-Infinity` for work that this leader must regard as never done. */
export interface WorkFacts {
  readonly nowMs: number;
  /** For each kind of work: whether none is pending, and its backoff has ended. */
  readonly canStart: Readonly<Record<Work, boolean>>;
  /** The destination has no series yet, or {@link needsNewBase} or {@link isBackupOwed} holds. */
  readonly needsBackup: boolean;
  readonly hasBackup: boolean;
  readonly isUploading: boolean;
  readonly hasBackupFailed: boolean;
  readonly hasCheckFailed: boolean;
  readonly checkedAtMs: number;
  /** Undefined if the schedule does not archive the log. */
  readonly archiveIntervalMs: number | undefined;
  readonly archivedAtMs: number;
  /** This leader has not found the end of the archive yet, or has not archived past the last restore of the store. */
  readonly mayHaveGap: boolean;
}

/** Returns the work to start, in order. Checks and backups share a queue, except during an upload. */
export function chooseWork(facts: WorkFacts): Work[] {
  const wanted: Work[] = [];
  if (isCheckDue(facts) && !mustCheckYield(facts)) wanted.push("check");
  if (facts.needsBackup) wanted.push("backup");
  if (isArchiveDue(facts)) wanted.push("archive");
  return wanted.filter((work) => facts.canStart[work]);
}

function isCheckDue({ hasBackup, nowMs, checkedAtMs }: WorkFacts): boolean {
  return hasBackup && nowMs >= checkedAtMs + checkIntervalMs;
}

/** A backup that is needed takes precedence over a check, with three exceptions. */
function mustCheckYield(facts: WorkFacts): boolean {
  // Backups that fail slowly could starve the check.
  if (facts.hasBackupFailed) return false;
  // Back-to-back backups must not starve the check that would clear the alarm.
  if (facts.hasCheckFailed) return false;
  // An upload may take hours, and the check can run concurrently.
  if (facts.isUploading) return false;
  return facts.needsBackup;
}

/** The runner ignores this work while archiving is off, and before the first backup. */
function isArchiveDue({ mayHaveGap, archiveIntervalMs, archivedAtMs, nowMs }: WorkFacts): boolean {
  // No write after a gap can be restored until there is a new backup, so a gap must be found at once.
  if (mayHaveGap) return true;
  return archiveIntervalMs !== undefined && nowMs + archiveEarlyMs >= archivedAtMs + archiveIntervalMs;
}

/** The delay before failed work is repeated. It doubles with each consecutive failure. */
export function retryDelayMs(work: Work, earlierFailures: number): number {
  return Math.min(retryMsMax[work], retryMsMin * 2 ** earlierFailures);
}
