/** When trial restores are due, and what the recorded verifications mean for the status. */
import { type Condition, failed, notChecked, overdue, verified } from "../base/domain/condition";
import {
  activeDestinations,
  type Obstacle,
  type Records,
  storedProgress,
  storedVerifications,
  type Verifications,
} from "../state/backup-records";
import { clockErrorMs } from "./health";

const intervalMs = 24 * 3_600_000;
/** The delay of the first trial, and of the next one if a trial has failed, was interrupted or could not run. */
const retryMs = 3_600_000;
/** A trial may crash its member. After this many attempts without a result, there is only one a day. */
const unfinishedMax = 3;
const evidenceMsMax = 3 * intervalMs;
const name = "trial-restore";

export function isTrialDue(records: Records, destination: string, nowMs: number): boolean {
  const progress = storedProgress(records, destination);
  if (progress?.newest === undefined) return false;
  const {
    triedAtMs = progress.beganAtMs,
    passedAtMs = 0,
    unfinished = 0,
    failure,
  } = storedVerifications(records)[destination] ?? {};
  // A timestamp in the future comes from a wrong clock, and must not postpone the next trial.
  const isOlder = (atMs: number, ageMs: number) => nowMs >= atMs + ageMs || atMs > nowMs + clockErrorMs;
  const delayMs = unfinished < unfinishedMax ? retryMs : intervalMs;
  return isOlder(triedAtMs, delayMs) && (failure !== undefined || isOlder(passedAtMs, intervalMs));
}

/** The changes to a destination's record when a trial is attempted. */
export function attempted(before: Verifications, triedAtMs: number): Verifications {
  const { firstTriedAtMs = triedAtMs, unfinished = 0, obstacle } = before;
  return {
    unfinished: unfinished + 1,
    triedAtMs,
    firstTriedAtMs: Math.min(firstTriedAtMs, triedAtMs),
    // Cleared so that a hanging trial becomes overdue. The attempt records the obstacle again if it still applies.
    ...(obstacle?.isConfigured === true && { obstacle: undefined, ruledOutUntilMs: triedAtMs }),
  };
}

/**
 * A trial builds a second key index. With a million keys, it needs about 1.4 times the member's own memory.
 * `freeBytes` is for the whole machine, whose other processes do not count towards `limitBytes`.
 */
export function memoryObstacle(
  usedBytes: number,
  limitBytes: number,
  freeBytes: number,
): Obstacle | undefined {
  if (2 * usedBytes <= Math.min(limitBytes - usedBytes, freeBytes)) return undefined;
  return { reason: "it requires a member with twice as much free memory as it uses", isConfigured: true };
}

function scheduled(records: Records): (Verifications & { readonly destination: string })[] {
  const all = storedVerifications(records);
  return activeDestinations(records).map((destination) => ({
    destination,
    ...all[destination],
  }));
}

/** Undefined unless a verification has failed, and none has passed since. */
export function verificationCondition(records: Records): Condition | undefined {
  const problems = scheduled(records).flatMap(({ destination, failure }) =>
    failure === undefined ? [] : [`The last verification of ${destination} failed: ${failure.problem}.`],
  );
  if (problems.length === 0) return undefined;
  return {
    ...failed("backup-verification", "The last verification of the backups failed."),
    forRoot: { text: problems.join(" ") },
  };
}

/** The condition of the destination with the weakest evidence. Undefined without a schedule. */
export function trialCondition(records: Records, nowMs: number): Condition | undefined {
  const all = scheduled(records)
    .sort((a, b) => (a.passedAtMs ?? 0) - (b.passedAtMs ?? 0))
    .map((one) => conditionOf(one.destination, one, nowMs));
  return (
    all.find(({ overdue: isOverdue }) => isOverdue) ?? all.find(({ state }) => state !== "verified") ?? all[0]
  );
}

function conditionOf(destination: string, record: Verifications, nowMs: number): Condition {
  const { firstTriedAtMs, passedAtMs, failure, obstacle, ruledOutUntilMs = 0 } = record;
  const ageMs = passedAtMs === undefined ? undefined : Math.max(0, nowMs - passedAtMs);
  const age = ageMs !== undefined && { ageMs };
  if (failure !== undefined)
    return { ...notChecked(name, "No trial restore has passed since a verification failed."), ...age };
  const isOld = nowMs - Math.max(passedAtMs ?? firstTriedAtMs ?? nowMs, ruledOutUntilMs) > evidenceMsMax;
  if (obstacle !== undefined) {
    const text = `The trial restore cannot run: ${obstacle.reason}.`;
    return {
      ...(isOld && !obstacle.isConfigured ? overdue(name, text) : notChecked(name, text)),
      ...age,
      forRoot: {
        text: `The trial restore of ${destination} cannot run: ${obstacle.detail ?? obstacle.reason}.`,
      },
    };
  }
  if (isOld) return overdue(name, "No trial restore has finished in the last three days.", ageMs);
  if (ageMs !== undefined) {
    return ageMs > evidenceMsMax
      ? { ...notChecked(name, "The next trial restore has not finished."), ageMs }
      : verified(name, "The backups passed a trial restore.", ageMs);
  }
  return notChecked(
    name,
    `The first trial restore ${firstTriedAtMs === undefined ? "is not due yet" : "has not finished"}.`,
  );
}
