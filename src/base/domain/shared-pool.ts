/**
 * Admission control for a resource that all users share. While the pool has space, anyone may use it, so a single user
 * can take all of it. Once the pool is full, a user who holds less than an eighth of the capacity can still draw on a
 * reserve, which is as large as the pool. It therefore takes at least nine users to lock out another user.
 */
import type { PoolName, QuotaBreach } from "./quota";

/** How much of the pool is in use: by all users, and by the one that asks for more. */
export interface PoolUsage {
  readonly total: number;
  readonly own: number;
}

export class SharedPool {
  /** What each user can get even when the pool is full. */
  readonly share: number;

  constructor(
    readonly name: PoolName,
    readonly capacity: number,
    private readonly retryAfterMs?: number,
  ) {
    this.share = Math.ceil(capacity / 8);
  }

  /** The capacity including the reserve. */
  get hardMax(): number {
    return 2 * this.capacity;
  }

  admits({ total, own }: PoolUsage): boolean {
    return total < this.capacity || (own < this.share && total < this.hardMax);
  }

  /**
   * Describes a refusal as a quota breach. Returns undefined if the user's share is not the cause: either nobody else
   * uses the pool, or the user is below the share and the reserve is exhausted.
   */
  breachOf(user: string, { total, own }: PoolUsage): QuotaBreach | undefined {
    if (own < this.share || own === total) return undefined;
    const { name: limit, share: max, retryAfterMs } = this;
    return {
      target: { kind: "user", name: user },
      limit,
      figures: { max, usage: own, requested: 1 },
      ...(retryAfterMs !== undefined && { retryAfterMs }),
    };
  }
}
