import type { Clock } from "../base/ports";

/**
 * Converts monotonic times to Unix time. The wall clock reports only whole milliseconds, which is too coarse to place a
 * span inside its caller's. So the offset between the clocks is kept, and changed only as far as a reading contradicts it.
 */
export class WallTime {
  #offsetMs: number;

  constructor(
    private readonly clock: Pick<Clock, "monotonicMs" | "wallMs">,
    initialOffsetMs = performance.timeOrigin,
  ) {
    this.#offsetMs = initialOffsetMs;
  }

  /** Returns what must be added to a monotonic time. It follows the wall clock when that is set. */
  offsetMs(): number {
    const { clock } = this;
    const beforeMs = clock.monotonicMs();
    const wallMs = clock.wallMs();
    const [lowestMs, highestMs] = [wallMs - clock.monotonicMs(), wallMs + 1 - beforeMs];
    return (this.#offsetMs = Math.min(Math.max(this.#offsetMs, lowestMs), highestMs));
  }
}
