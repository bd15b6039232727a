/** A rate limit that allows a burst of one second's worth. */
export class TokenBucket {
  #tokens = Infinity;
  #atMs = 0;

  /**
   * Returns how long a request of this cost must wait, or 0 if it may pass now. A request that costs more than the
   * bucket's capacity passes when the bucket is full. The balance then becomes negative, and later requests wait until
   * it has refilled.
   */
  waitMs(cost: number, perSecond: number, nowMs: number): number {
    this.#tokens = Math.min(perSecond, this.#tokens + ((nowMs - this.#atMs) * perSecond) / 1_000);
    this.#atMs = nowMs;
    const missing = Math.min(cost, perSecond) - this.#tokens;
    return missing <= 0 ? 0 : Math.ceil((1_000 * missing) / perSecond);
  }

  /** How much of the burst was in use at the last call of {@link waitMs}. */
  used(perSecond: number): number {
    return Math.ceil(perSecond - this.#tokens);
  }

  /** A negative cost is a refund. */
  take(cost: number): void {
    this.#tokens -= cost;
  }
}
