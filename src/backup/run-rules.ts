/**
 * The decisions of one backup run, in the order in which `runner.ts` needs them. A backup consists of a snapshot
 * (NAME.db) and a manifest (NAME.json). It is complete once both are stored, and is then recorded in the replicated
 * `Progress`. A leader may fail between any two of these steps.
 */
import type { Claims, Progress } from "../state/backup-records";
import { orphansOf } from "./catalog";
import { clockErrorMs } from "./health";
import type { Backup } from "./manifest";
import { isOwnLeftover } from "./ownership";

interface Removals {
  readonly beforeUpload: readonly string[];
  readonly afterUpload: readonly string[];
}

/** Decides when the files of incomplete backups are removed. `newestName` is the newest recorded backup. */
export function planRemovals(
  leftovers: readonly string[],
  claims: Claims,
  newestName: string | undefined,
): Removals {
  const removable = leftovers
    // The newest snapshot can be restored without its manifest, so it stays until it is replaced.
    .filter((file) => newestName === undefined || file !== `${newestName}.db`)
    // If this cluster has no record of uploading a file, a clone of the cluster may still be uploading it.
    .filter((file) => isOwnLeftover(file, claims));
  // A manifest without its snapshot is kept until the new backup is stored, because it prevents a recovery from silently
  // using an older backup.
  const afterUpload = orphansOf(removable);
  return { beforeUpload: removable.filter((file) => !afterUpload.includes(file)), afterUpload };
}

export interface RunFacts {
  /** The scheduled time, which identifies the run on every leader. Undefined for a backup outside the schedule. */
  readonly dueMs: number | undefined;
  /** The time just before the leader confirmed its leadership for this run. */
  readonly startedAtMs: number;
  /** Whether a check has found a backup or its log missing or damaged. */
  readonly hasLoss: boolean;
  readonly isStandby?: boolean;
}

/**
 * The previous leader may have finished the backup of this run but failed to record it. Returns that backup if it can
 * be recorded instead of uploading another. `backups` is newest first.
 */
export function backupToAdopt(backups: readonly Backup[], run: RunFacts): Backup | undefined {
  // A restore starts from the last backup, so only that one counts.
  const [last] = backups;
  if (run.dueMs === undefined || last?.dueAtMs !== run.dueMs) return undefined;
  // A timestamp in the future means that a leader's clock was wrong.
  if (last.takenAtMs >= run.startedAtMs + clockErrorMs) return undefined;
  // This backup may be the one that the check found missing or damaged.
  return run.hasLoss ? undefined : last;
}

/** The change that records `backup` as the newest one, and the run as done. */
export function completedRun(backup: Backup, run: RunFacts, isAdopted: boolean): Partial<Progress> {
  const { name, takenAtMs, revision, bytes, tookMs, databaseBytes, recipientChanges } = backup;
  const recipients = backup.encryption?.recipients;
  return {
    newest: {
      name,
      takenAtMs,
      // The snapshot is taken after leadership is confirmed, so it contains every write acknowledged before `startedAtMs`.
      // The start time of a previous leader's backup is unknown.
      ...(!isAdopted && { completeUntilMs: Math.min(run.startedAtMs, takenAtMs) }),
      revision,
      bytes,
      tookMs,
      databaseBytes,
      recipientChanges,
      ...(recipients && { recipients }),
      ...((run.isStandby === true || backup.standbyUntilMs !== undefined) && { isOfStandby: true }),
    },
    // One late backup covers all missed runs. A backup outside the schedule covers none.
    ...(run.dueMs !== undefined && { doneUntilMs: Math.max(run.dueMs, takenAtMs) }),
  };
}

/**
 * Counts the backups that are unencrypted or encrypted to a former recipient. `recipients` are those of the newest backup,
 * or undefined if it is unencrypted. `inherited` lists the backups of earlier series, or is undefined if listing failed.
 */
export function countOtherEncryption(
  recipients: readonly string[] | undefined,
  retained: readonly Backup[],
  inherited: readonly Backup[] | undefined,
): Pick<Progress, "oldIdentityBackups" | "unencryptedBackups"> {
  const all = [...retained, ...(inherited ?? [])];
  const hasOldRecipient = ({ encryption }: Backup) =>
    encryption?.recipients.some((one) => !recipients?.includes(one));
  const isUnencrypted = ({ encryption }: Backup) => encryption === undefined;
  return {
    // An incomplete count could lead an operator to discard a private key that is still needed.
    oldIdentityBackups: inherited === undefined ? undefined : all.filter(hasOldRecipient).length,
    unencryptedBackups: recipients === undefined ? undefined : all.filter(isUnencrypted).length,
  };
}
