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
  type Verifications,
} from "../state/backup-records";
import { parseTiming } from "../config/backups/cron";
import { lossText } from "./backup-state";
import { pauseText } from "./copies";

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
  readonly paused?: boolean;
  readonly logArchiveOff?: boolean;
  readonly unguarded?: boolean;
  readonly encrypted?: boolean;
  readonly unencryptedBackups?: number;
  /** Set if an operator has asked for unencrypted backups. */
  readonly unencryptedByChoice?: boolean;
  readonly checkUnfinished?: boolean;
}

/** What is wrong with the scheduled backups, and how much is at stake. Undefined if nothing is wrong. */
export function scheduleRisk(schedule: ScheduleReport): string | undefined {
  const { overdue, problem, recoveryPointAgeMs: ageMs } = schedule;
  if (schedule.paused === true)
    return "Backups are paused, because this cluster may be a copy of a running one.";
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
  /** Set if the destination belongs to the cluster that this one is a copy of. It is then also failing and overdue. */
  readonly paused?: true;
  /** Why it is failing or unconfirmed. Otherwise, why old files cannot be removed. */
  readonly problem: string | undefined;
  readonly notice?: string | undefined;
  /** Set if this member would not look here for backups before it starts empty, although that check is not turned off. */
  readonly isUnguarded?: true;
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

/** A backup is too old after `maxAge`. By default, it is too old when the second run after it is due. */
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
  return schedule.to.map((destination) =>
    judgeDestination({
      destination,
      nowMs,
      schedule,
      setAtMs,
      recipients,
      recipientChanges,
      progress: storedProgress(records, destination),
      failedVerification: storedVerifications(records)[destination]?.failure,
    }),
  );
}

export interface DestinationFacts {
  readonly destination: string;
  readonly nowMs: number;
  readonly schedule: BackupSchedule;
  /** When the schedule was last set. */
  readonly setAtMs: number;
  /** The public keys to which new files are encrypted, and how often they have changed. */
  readonly recipients: readonly string[];
  readonly recipientChanges: number;
  /** What the leaders have recorded. Undefined until one of them has started to use the destination. */
  readonly progress: Progress | undefined;
  /** The failure of a trial restore or of `keelson backup verify`, unless a later verification has cleared it. */
  readonly failedVerification: Verifications["failure"];
}

export function judgeDestination(facts: DestinationFacts): DestinationHealth {
  const { destination, schedule, progress, nowMs } = facts;
  const { series, newest, unencryptedBackups, cleanupProblem } = progress ?? {};
  const problem = pauseText(destination, progress);
  if (problem !== undefined)
    return {
      destination,
      series,
      newest,
      paused: true,
      failing: true,
      overdue: true,
      problem,
      dueAtMs: nowMs,
    };
  const unrestorable = restoreProblem(facts) !== undefined || hasNewestFailedVerification(facts);
  const failure = failureText(facts);
  // Nothing has failed while a backup closes a gap. If it takes too long, the recovery point becomes overdue.
  const isClosingGap = failure === gapProblem;
  return {
    destination,
    series,
    newest: unrestorable ? undefined : newest,
    unrestorable,
    failing: failure !== "" && !isClosingGap,
    ...(isClosingGap && { unconfirmed: true }),
    notice: noticeOf(progress),
    unencryptedBackups,
    dueAtMs: progress === undefined ? nowMs : dueAtMs(schedule, progress, nowMs),
    overdue: unrestorable || hasNeverWorked(facts) || isTooOld(facts),
    // Files that cannot be removed put no data at risk, so they are reported only if nothing else is wrong.
    problem: failure || cleanupProblem,
  };
}

function noticeOf({ notice, branches = [] }: Partial<Progress> = {}): string | undefined {
  if (branches.length === 0) return notice;
  return (
    `Another cluster has started series ${branches.join(", ")} from this one's data, so a recovery will ask for ` +
    "--restore-series. If that was a test, delete everything with such an ID in its name."
  );
}

/** Joins all failures, or returns "". One cause can make several kinds of work fail, so each text appears once. */
function failureText(facts: DestinationFacts): string {
  const problems = [
    restoreProblem(facts),
    writeProblem(facts),
    recipientProblem(facts),
    verifyProblem(facts),
  ];
  return [...new Set(problems)].filter((problem) => problem !== undefined).join("; ");
}

/** The latest state counts as unrestorable if the last check has failed, or has found files missing or damaged. */
function restoreProblem({ progress }: DestinationFacts): string | undefined {
  if (progress === undefined) return undefined;
  return progress.checkProblem ?? lossOf(progress);
}

/** A failed verification overrides a passed periodic check, which reads less, until there is a newer backup. */
function hasNewestFailedVerification({ progress, failedVerification }: DestinationFacts): boolean {
  return (failedVerification?.atMs ?? -Infinity) >= (progress?.newest?.takenAtMs ?? Infinity);
}

function writeProblem({ progress, schedule }: DestinationFacts): string | undefined {
  if (progress?.backupProblem !== undefined) return progress.backupProblem;
  // The last archiving error remains recorded after archiving is disabled, so it must be ignored.
  return schedule.logInterval === "off" ? undefined : progress?.archiveProblem;
}

function recipientProblem({ progress, recipients, recipientChanges }: DestinationFacts): string | undefined {
  if (progress === undefined || !hasOtherRecipients(progress, recipients, recipientChanges)) return undefined;
  return "no backup has finished since the recipients changed; keep any previous identity until then";
}

function verifyProblem({ failedVerification }: DestinationFacts): string | undefined {
  return failedVerification && `the last verification failed: ${failedVerification.problem}`;
}

/** A failed first backup raises the alarm at once, because the series has no earlier backup to rely on. */
function hasNeverWorked({ progress }: DestinationFacts): boolean {
  return progress?.newest === undefined && progress?.backupProblem !== undefined;
}

/** Without a backup, the age counts from the start of the series, or else from when the schedule was set. */
function isTooOld({ progress, schedule, setAtMs, nowMs }: DestinationFacts): boolean {
  return nowMs > overdueAtMs(schedule, progress?.newest?.takenAtMs ?? progress?.beganAtMs ?? setAtMs);
}
