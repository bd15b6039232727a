/** Decides how `--restore-from` retries. When a download fails, the job pauses and keeps the data downloaded so far. */

const retryMsMin = 5_000;
const retryMsMax = 5 * 60_000;
const stuckMs = 10 * 60_000;

interface FailedAttempt {
  readonly hasDownloaded: boolean;
  readonly isPaused: boolean;
  /** The delay after the previous failure of the same task, or 0. */
  readonly previousDelayMs: number;
}

/** Failed downloads are retried with exponential backoff, because data transfer may be billed. */
export function retryDelayMs({ hasDownloaded, isPaused, previousDelayMs }: FailedAttempt): number {
  // A paused job resumes where it stopped, so it needs no backoff.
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
 * Whether the last job resumes with its original restore plan. A running source cluster keeps extending the archive, so a
 * restore that restarted for each new plan would never finish. A job that has stalled for `stuckMs` is not resumed,
 * because it would restore stale data.
 */
export function mayResume({ isPaused, isSameBackup, idleMs }: LastJob): boolean {
  return isPaused && isSameBackup && idleMs < stuckMs;
}
