/**
 * Limits the requests per second of each client address, with a token bucket that holds two seconds. One IPv4
 * address counts as a client, or one /64 network of IPv6. A refused client is told when it may try again.
 */
import { isLoopback } from "../transport/http/admin-access";
import { Problem } from "../transport/http/problem";

/** The default limit for clients on other machines. It is far above what a person's script needs. */
export const requestsPerSecondDefault = 10_000;
/** The capacity of the token bucket, in seconds of the allowed rate. */
const burstSeconds = 2;
/** The most addresses that are remembered. Above that, idle ones are forgotten first, then the oldest. */
const addressesMax = 10_000;

interface RateLimitOptions {
  /** 0 for no limit. Absent for the default, which does not apply to clients on this machine. */
  readonly requestsPerSecond?: number | undefined;
  readonly monotonicMs?: () => number;
}

interface Bucket {
  requests: number;
  atMs: number;
}

export class RateLimit {
  readonly #perSecond: number;
  readonly #countsLoopback: boolean;
  readonly #monotonicMs: () => number;
  readonly #buckets = new Map<string, Bucket>();

  constructor({ requestsPerSecond, monotonicMs = () => performance.now() }: RateLimitOptions = {}) {
    this.#perSecond = requestsPerSecond ?? requestsPerSecondDefault;
    this.#countsLoopback = requestsPerSecond !== undefined;
    this.#monotonicMs = monotonicMs;
  }

  /** Counts a request. Throws a Problem with Retry-After if the client has made too many. */
  count(address: string | undefined): void {
    if (this.#perSecond === 0 || (!this.#countsLoopback && isLoopback(address))) return;
    const nowMs = this.#monotonicMs();
    const bucket = this.#bucketOf(clientOf(address), nowMs);
    const most = this.#perSecond * burstSeconds;
    bucket.requests = Math.min(most, bucket.requests + ((nowMs - bucket.atMs) * this.#perSecond) / 1_000);
    bucket.atMs = nowMs;
    if (bucket.requests < 1) {
      const seconds = Math.max(1, Math.ceil((1 - bucket.requests) / this.#perSecond));
      throw new Problem(
        "too-many-requests",
        `This address makes more than ${this.#perSecond} requests a second.`,
        {
          fix: "Wait as Retry-After says, or raise --rest-requests-per-second.",
          headers: { "retry-after": String(seconds) },
        },
      );
    }
    bucket.requests -= 1;
  }

  /** The number of remembered addresses. */
  get size(): number {
    return this.#buckets.size;
  }

  #bucketOf(client: string, nowMs: number): Bucket {
    let bucket = this.#buckets.get(client);
    if (bucket !== undefined) return bucket;
    if (this.#buckets.size >= addressesMax) this.#forget(nowMs);
    bucket = { requests: this.#perSecond * burstSeconds, atMs: nowMs };
    this.#buckets.set(client, bucket);
    return bucket;
  }

  /**
   * Removes buckets that have refilled, which loses no information. If too many remain, removes the oldest
   * too.
   */
  #forget(nowMs: number): void {
    for (const [client, { atMs }] of this.#buckets)
      if (nowMs - atMs >= burstSeconds * 1_000) this.#buckets.delete(client);
    if (this.#buckets.size < addressesMax) return;
    for (const client of this.#buckets.keys()) {
      this.#buckets.delete(client);
      if (this.#buckets.size <= (addressesMax * 9) / 10) return;
    }
  }
}

/**
 * Returns the rate limit key of an address. For IPv6 that is the /64 network, since one client can use all of
 * it.
 */
function clientOf(address = ""): string {
  if (!address.includes(":")) return address;
  if (/^::ffff:\d+\.\d+\.\d+\.\d+$/i.test(address)) return address.slice(7);
  const [head = "", tail] = address.split("%")[0]!.split("::");
  const groups = head === "" ? [] : head.split(":");
  const zeros = tail === undefined ? 0 : 8 - groups.length - (tail === "" ? 0 : tail.split(":").length);
  const whole = [...groups, ...Array.from({ length: zeros }, () => "0"), ...(tail ?? "").split(":")];
  return whole.slice(0, 4).join(":");
}
