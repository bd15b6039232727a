/**
 * Log time is the timestamp in proposed commands. It decides when the stored results of idempotent writes expire, so it
 * must not jump.
 *
 * Log time normally follows the wall clock. If the wall clock jumps back, or more than 30 days ahead, log time advances
 * with the monotonic clock instead. It returns to the wall clock once an hour has passed and all stored results have
 * expired.
 */
import { idempotencyKeptMs } from "../limits";
import type { Clock } from "../ports";

/** Clocks that differ by less than this count as equal. */
export const toleranceMs = 10_000;
/**
 * If the wall clock jumps ahead by at most this much, log time follows immediately. A machine that wakes from suspend
 * sees such a jump.
 */
const aheadMaxMs = 30 * 24 * 3_600_000;
/** If the wall clock jumps back, or ahead by more than `aheadMaxMs`, log time ignores it for at least this long. */
const acceptedAfterMs = 3_600_000;

export class LogClock {
  readonly #clock: Clock;
  /** Log time of the newest idempotent write. */
  readonly #newestKeptMs: () => number;
  /** The last log time, and the monotonic time at which it was read. */
  #lastMs: number;
  #lastAtMs: number;
  /** The monotonic time at which a wall clock jump was noticed. Undefined while log time follows the wall clock. */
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
