/** What one member measures and counts for one quota. */
import type { LeaseId } from "../../base/ids";
import type { LimitName, QuotaLimits } from "../../base/domain/quota";
import type { Quota } from "../../state/quotas/quota-table";

const rateNames = ["requestsPerSecond", "writeBytesPerSecond"] as const;
export type RateName = (typeof rateNames)[number];

/** A quota is reported as throttling its clients for this long after it has refused a request. */
const throttledMs = 60_000;
const clientsMax = 4;

/** The requests of one client that exceeded a limit. */
export interface Excess {
  readonly user: string;
  readonly address: string;
  readonly limit: LimitName;
  count: number;
  /** Monotonic time of the latest one. */
  atMs: number;
}

export class Meter {
  readonly buckets = { requestsPerSecond: new TokenBucket(), writeBytesPerSecond: new TokenBucket() };
  /** The admitted requests and bytes since the last {@link sample}. */
  readonly admitted = { requestsPerSecond: 0, writeBytesPerSecond: 0 };
  /** The rates between the last two samples. */
  readonly rates = { requestsPerSecond: 0, writeBytesPerSecond: 0 };
  /** Open watches on this member. */
  watches = 0;
  /** For each lease that would be new to this quota: the number of writes in flight that grant or attach it. */
  readonly pendingLeases = new Map<LeaseId, number>();
  /** The queue of `write-turns.ts`: the end of the last turn, and the size of the requests in the queue. */
  readonly turns = { last: Promise.resolve(), bytes: 0 };
  /** Requests since this member started that were refused, or that warn-only mode let pass. */
  exceeded = 0;
  /** The clients that exceeded a limit most recently, newest last. */
  #excesses: Excess[] = [];
  #limits: QuotaLimits;

  constructor(public quota: Quota) {
    this.#limits = quota.limits;
  }

  /**
   * Adopts a changed quota. If limits have changed, the recorded excesses and the affected token buckets are reset,
   * because they refer to the old limits.
   */
  follow(quota: Quota): void {
    this.quota = quota;
    if (this.#limits === quota.limits) return;
    if (!Bun.deepEquals(this.#limits, quota.limits)) this.#excesses = [];
    for (const name of rateNames)
      if (this.#limits[name] !== quota.limits[name]) this.buckets[name] = new TokenBucket();
    this.#limits = quota.limits;
  }

  sample(elapsedMs: number): void {
    for (const name of rateNames) {
      this.rates[name] = (1_000 * Math.max(0, this.admitted[name])) / elapsedMs;
      this.admitted[name] = 0;
    }
  }

  recordExcess(limit: LimitName, user: string, address: string, nowMs: number): void {
    this.exceeded++;
    const recent = this.recentExcesses(nowMs);
    const known = recent.find((one) => one.limit === limit && one.user === user && one.address === address);
    const others = recent.filter((one) => one !== known).slice(1 - clientsMax);
    this.#excesses = [...others, { user, address, limit, count: (known?.count ?? 0) + 1, atMs: nowMs }];
  }

  recentExcesses(nowMs: number): readonly Excess[] {
    const excesses = this.#excesses;
    return excesses.length === 0 ? excesses : excesses.filter(({ atMs }) => nowMs - atMs < throttledMs);
  }
}

/** A rate limit that allows a burst of one second's worth. */
class TokenBucket {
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
