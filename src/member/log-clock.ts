/**
 * Log time is the timestamp in proposed commands. Stored results of idempotent writes expire by it, so it must
 * not jump. It normally equals the wall clock. If the wall clock is set back, or ahead by more than 30 days,
 * log time advances by the monotonic clock instead: for at least an hour, and until all stored results have
 * expired.
 */
import { idempotencyKeptMs } from "../limits";
import type { Clock } from "../ports";

/** Clocks that differ by less than this count as equal. */
export const toleranceMs = 10_000;
/** The largest forward jump of the wall clock that is followed at once. A suspended machine can cause such a jump. */
const aheadMaxMs = 30 * 24 * 3_600_000;
/** The minimum time before a backward jump of the wall clock, or one above `aheadMaxMs`, is followed. */
const acceptedAfterMs = 3_600_000;

export class LogClock {
  readonly #clock: Clock;
  /** Log time of the newest idempotent write. */
  readonly #newestKeptMs: () => number;
  /** The last log time, and the monotonic time at which it was read. */
  #lastMs: number;
  #lastAtMs: number;
  /** The monotonic time at which a jump of the wall clock was noticed. Undefined while the wall clock is followed. */
  #deviatesSinceMs: number | undefined;

  constructor(clock: Clock, newestKeptMs: () => number) {
    this.#clock = clock;
    this.#newestKeptMs = newestKeptMs;
    this.#lastMs = clock.wallMs();
    this.#lastAtMs = clock.monotonicMs();
  }

  /**
   * Called when this member becomes the leader. Advances this clock to at least `loggedMs`, the newest applied
   * timestamp.
   */
  lead(loggedMs: number): void {
    this.#set(Math.max(loggedMs, this.nowMs()), this.#clock.monotonicMs());
  }

  nowMs(): number {
    const atMs = this.#clock.monotonicMs();
    const wallMs = this.#clock.wallMs();
    const expectedMs = this.#lastMs + atMs - this.#lastAtMs;
    const aheadMs = wallMs - expectedMs;
    if (aheadMs >= -toleranceMs && aheadMs <= aheadMaxMs) return this.#set(wallMs, atMs);
    this.#deviatesSinceMs ??= atMs;
    const nothingKept = this.#newestKeptMs() + idempotencyKeptMs < expectedMs;
    return atMs - this.#deviatesSinceMs >= acceptedAfterMs && nothingKept
      ? this.#set(wallMs, atMs)
      : expectedMs;
  }

  #set(timeMs: number, atMs: number): number {
    this.#lastMs = timeMs;
    this.#lastAtMs = atMs;
    this.#deviatesSinceMs = undefined;
    return timeMs;
  }
}
