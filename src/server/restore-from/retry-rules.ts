/** Decides how `--restore-from` continues after a failed attempt. A job whose download fails pauses with its data. */

const retryMsMin = 5_000;
const retryMsMax = 5 * 60_000;
const stuckMs = 10 * 60_000;

interface FailedAttempt {
  readonly hasDownloaded: boolean;
  readonly isPaused: boolean;
  /** The delay after the previous failure of the same task, or 0. */
  readonly previousDelayMs: number;
}

/** Downloads cost money, so a failed one is repeated ever less often. */
export function retryDelayMs({ hasDownloaded, isPaused, previousDelayMs }: FailedAttempt): number {
  // A paused job downloads nothing twice.
  if (!hasDownloaded || isPaused) return 0;
  return previousDelayMs === 0 ? retryMsMin : Math.min(retryMsMax, 2 * previousDelayMs);
}

interface LastJob {
  readonly isPaused: boolean;
  /** Whether a new plan would start from the same backup as this job. */
  readonly isSameBackup: boolean;
  /** The time since the job last made progress. */
  readonly idleMs: number;
}

/**
 * Whether the last job keeps its plan. A source that is still running extends the plan all the time, and starting over
 * for that would never end. But a download that has long been stuck must not restore a state from long ago.
 */
export function mayResume({ isPaused, isSameBackup, idleMs }: LastJob): boolean {
  return isPaused && isSameBackup && idleMs < stuckMs;
}
