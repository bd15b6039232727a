/** Checks whether backups are overdue or cannot be restored. The check uses only replicated state, so every member can run it. */
import { parseDurationMs } from "../base/text/duration";
import { messageOf } from "../base/errors";
import type { BackupSchedule } from "../destination/options";
import {
  type Progress,
  type Records,
  storedProgress,
  storedSchedule,
  storedVerifications,
} from "../state/backup-records";
import { parseTiming } from "../config/backups/cron";
import { lossText } from "./backup-state";

/** Tolerated clock skew. A stored backup time that lies further in the future must have come from a wrong clock. */
export const clockErrorMs = 10 * 60_000;
/** Unless `maxAge` is set, a backup younger than this is never overdue. This allows for delay by a leader election. */
const maxAgeMsMin = 60_000;

/** Recorded while a new backup closes a gap, as after every restore of the whole store. Its text is stored data. */
export const gapProblem = "the log archive has a gap: taking a new base backup";

/** The flags of {@link DestinationHealth} that say what is wrong besides the age of the newest backup, worst first. */
export const backupProblems = ["unrestorable", "failing"] as const;
export type BackupProblem = (typeof backupProblems)[number];

/** All users see these texts, so they name no destination. */
const backupProblemTexts: Readonly<Record<BackupProblem, string>> = {
  unrestorable: "The newest scheduled backup is missing, damaged or unreachable.",
  failing: "Scheduled backups or log archiving are failing.",
};

/** The worst state of any destination, as all users see it. */
export interface ScheduleReport {
  readonly overdue: boolean;
  readonly recoveryPointAgeMs?: number;
  readonly problem?: BackupProblem;
  readonly encrypted?: boolean;
  readonly unencryptedBackups?: number;
  readonly checkUnfinished?: boolean;
}

/** What is wrong with the scheduled backups, and how much is at stake. Undefined if nothing is wrong. */
export function scheduleRisk(schedule: ScheduleReport): string | undefined {
  const { overdue, problem, recoveryPointAgeMs: ageMs } = schedule;
  if (!overdue || problem === "unrestorable") return problem && backupProblemTexts[problem];
  return `The scheduled backup is overdue.${ageMs === undefined ? "" : ` ${lossText(ageMs)}`}`;
}

export interface DestinationHealth {
  readonly destination: string;
  readonly series: string | undefined;
  /** The newest good backup. Undefined while `unrestorable` is true. */
  readonly newest: Progress["newest"];
  readonly dueAtMs: number;
  /** The alarm: the newest good backup or the recovery point is too old, or `unrestorable` is true. */
  readonly overdue: boolean;
  /** An upper bound for the age of the oldest acknowledged write that a restore would lack. See `recovery-point.ts`. */
  readonly recoveryPointAgeMs?: number;
  /** The age that the schedule allows. */
  readonly recoveryPointAgeMsMax?: number;
  /** Set if the log archive is the only reason for `overdue`. */
  readonly isArchiveLate?: true;
  /** Set if this member cannot tell yet whether the recovery point is recent enough. */
  readonly unconfirmed?: true;
  /** True if the last check found files missing or damaged, or could not read the destination. */
  readonly unrestorable?: boolean;
  /** True if the destination may lack backups or log entries that it should have by now, or has failed a verification. */
  readonly failing: boolean;
  /** Why it is failing or unconfirmed. Otherwise, why old files cannot be removed. */
  readonly problem: string | undefined;
  readonly notice?: string | undefined;
  /** The number of older, unencrypted backups, also of ancestors. Set only while new backups are encrypted. */
  readonly unencryptedBackups?: number | undefined;
}

/** How a backup with these recipients was verified after its upload. The leader has no identity to decrypt it. */
export function verificationOf(
  recipients: readonly string[] | undefined,
): "checksum" | "ciphertext-checksum" {
  return recipients === undefined ? "checksum" : "ciphertext-checksum";
}

/** When the next scheduled backup is due. Every leader computes the same time, so the time identifies the backup. */
export function dueAtMs(
  { when }: BackupSchedule,
  { beganAtMs, doneUntilMs }: Progress,
  nowMs: number,
): number {
  if ((doneUntilMs ?? beganAtMs) > nowMs + clockErrorMs) return nowMs;
  return doneUntilMs === undefined ? beganAtMs : parseTiming(when)(doneUntilMs);
}

/** What a check has found missing or damaged since the newest backup was taken. */
export function lossOf({ lost, newest }: Progress): string | undefined {
  return lost?.name === newest?.name ? lost?.problem : undefined;
}

/**
 * Whether the newest backup or the log after it may be encrypted to other recipients than the current ones, or not at
 * all. A segment gets the recipients that apply after its last entry, so only a backup from before a change is affected.
 */
export function hasOtherRecipients(
  { newest }: Progress,
  recipients: readonly string[],
  recipientChanges: number,
): boolean {
  if (newest === undefined) return false;
  const isChanged = (newest.recipientChanges ?? recipientChanges) !== recipientChanges;
  return isChanged || (newest.recipients ?? []).join() !== recipients.join();
}

export function overdueAtMs({ when, maxAge }: BackupSchedule, newestAtMs: number): number {
  const maxAgeMs = parseDurationMs(maxAge);
  if (maxAgeMs !== undefined) return newestAtMs + maxAgeMs;
  const next = parseTiming(when);
  return Math.max(next(next(newestAtMs)), newestAtMs + maxAgeMsMin);
}

/** Returns the health of each scheduled destination. Errors from reading the stored data are returned in `problem`. */
export function healthByDestination(records: Records, nowMs: number): DestinationHealth[] {
  try {
    return readHealth(records, nowMs);
  } catch (error) {
    const problem = `cannot read the backup schedule (${messageOf(error)}); set it again`;
    return [
      {
        destination: "unknown",
        series: undefined,
        newest: undefined,
        dueAtMs: nowMs,
        overdue: true,
        failing: true,
        problem,
      },
    ];
  }
}

function readHealth(records: Records, nowMs: number): DestinationHealth[] {
  const stored = storedSchedule(records);
  if (stored?.schedule === undefined) return [];
  const { schedule, setAtMs, recipients = [], recipientChanges = 0 } = stored;
  return schedule.to.map((destination) => {
    const progress = storedProgress(records, destination);
    const newest = progress?.newest;
    const neverWorked = newest === undefined && progress?.backupProblem !== undefined;
    const restoreProblem = progress && (progress.checkProblem ?? lossOf(progress));
    const unrestorable = restoreProblem !== undefined;
    const writeProblem =
      progress?.backupProblem ?? (schedule.logInterval === "off" ? undefined : progress?.archiveProblem);
    const recipientProblem =
      progress !== undefined && hasOtherRecipients(progress, recipients, recipientChanges)
        ? "no backup has finished since the recipients changed; keep any previous identity until then"
        : undefined;
    const verification = storedVerifications(records)[destination]?.failure;
    const verifyProblem = verification && `the last verification failed: ${verification.problem}`;
    const failure = [...new Set([restoreProblem, writeProblem, recipientProblem, verifyProblem])]
      .filter((one) => one !== undefined)
      .join("; ");
    // Nothing has failed while that backup runs. If it takes too long, the recovery point becomes overdue.
    const isClosingGap = failure === gapProblem;
    return {
      destination,
      series: progress?.series,
      newest: unrestorable ? undefined : newest,
      unrestorable,
      failing: failure !== "" && !isClosingGap,
      ...(isClosingGap && { unconfirmed: true }),
      notice: progress?.notice,
      unencryptedBackups: progress?.unencryptedBackups,
      dueAtMs: progress === undefined ? nowMs : dueAtMs(schedule, progress, nowMs),
      overdue:
        unrestorable ||
        neverWorked ||
        nowMs > overdueAtMs(schedule, newest?.takenAtMs ?? progress?.beganAtMs ?? setAtMs),
      problem: failure || progress?.cleanupProblem,
    };
  });
}
