/**
 * Limits each client's request rate with a token bucket. The bucket holds two seconds' worth of requests. A client
 * is one IPv4 address or one IPv6 /64 network. A refused client is told when it may try again.
 */
import { plural } from "../base/text/format";
import { isLoopbackClient } from "../base/net/loopback";
import { Problem } from "../api/http/problem";

/** The default limit for clients on other machines. It is far above what a person's script needs. */
export const requestsPerSecondDefault = 10_000;
/** The size of the token bucket: it holds this many seconds' worth of requests. */
const burstSeconds = 2;
/** The maximum number of addresses to track. At the limit, idle addresses are evicted first, then the oldest. */
const addressesMax = 10_000;

interface RateLimitOptions {
  /** 0 means no limit. If absent, `requestsPerSecondDefault` applies, and loopback clients are exempt. */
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
    if (this.#perSecond === 0 || (!this.#countsLoopback && isLoopbackClient(address))) return;
    const nowMs = this.#monotonicMs();
    const bucket = this.#bucketOf(clientOf(address), nowMs);
    const most = this.#perSecond * burstSeconds;
    bucket.requests = Math.min(most, bucket.requests + ((nowMs - bucket.atMs) * this.#perSecond) / 1_000);
    bucket.atMs = nowMs;
    if (bucket.requests < 1) {
      const seconds = Math.max(1, Math.ceil((1 - bucket.requests) / this.#perSecond));
      throw new Problem(
        "too-many-requests",
        `This client address exceeded the limit of ${plural(this.#perSecond, "request")} per second.`,
        {
          fix: "Retry after the delay in the Retry-After header, or increase --rest-requests-per-second.",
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
   * Removes the buckets that have refilled, since a full bucket is the same as a new one. If too many buckets
   * remain, removes the oldest too.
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
 * Returns the rate limit key for an address. IPv6 addresses are grouped by /64 network, because one client can use
 * any address in its /64.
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
