/** Tells a contender for a lock or an election when it can no longer count on its key. */
import type { GrpcClient } from "../../client/grpc-client";
import { keepLease } from "../../client/lease-keeper";
import { Watcher } from "../../client/watcher";
import { errorText } from "./failure";

/** Without a renewal, a contender gives up while this share of the TTL is left. Its command gets half of that to exit. */
const marginShare = 1 / 6;
const retryMs = 500;
/** A longer delay would overflow a timer. */
const timerMsMax = 2 ** 31 - 1;

export class Holding {
  readonly #lost = new AbortController();
  /** Aborts when the lease or the key is gone, or shortly before the lease may expire. */
  readonly lost: AbortSignal = this.#lost.signal;
  /** When the command must be killed. In the past if another client may already hold the lock. */
  #killAtMs = 0;
  #timer: Timer | undefined;

  constructor(
    private readonly client: GrpcClient,
    private readonly whenLost: string,
  ) {}

  /** How long a command may still take to exit, once `lost` has aborted. */
  get graceMs(): number {
    return Math.max(0, this.#killAtMs - performance.now());
  }

  /** Renews the lease, whose grant was requested at `grantedAtMs`, until it is lost. */
  async keepAlive(lease: bigint, ttlSeconds: bigint, grantedAtMs: number): Promise<void> {
    const ttlMs = Number(ttlSeconds) * 1000;
    this.#renewed(grantedAtMs, ttlMs);
    try {
      for await (const { askedAtMs } of keepLease(this.client, lease, ttlMs)) {
        if (this.lost.aborted) return;
        this.#renewed(askedAtMs, ttlMs);
      }
      this.#gone();
    } catch (error) {
      this.#lost.abort(new Error(`${this.whenLost}: ${errorText(error)}`));
    }
  }

  /** The TTL counts from the request, because the response may have been delayed. */
  #renewed(askedAtMs: number, ttlMs: number): void {
    const [expiresAtMs, marginMs] = [askedAtMs + ttlMs, marginShare * ttlMs];
    this.#killAtMs = expiresAtMs - marginMs / 2;
    clearTimeout(this.#timer);
    this.#timer = setTimeout(
      () => this.#lost.abort(new Error(`${this.whenLost}: the lease could not be renewed in time`)),
      Math.min(timerMsMax, Math.max(0, expiresAtMs - marginMs - performance.now())),
    );
  }

  /** Watches the holder's key until it is lost. The next renewal would report a revoked lease too late. */
  async watchKey(key: Uint8Array, createRevision: bigint): Promise<void> {
    const signal = this.lost;
    while (!signal.aborted) {
      try {
        const { kvs, header } = await this.client.call("range", { key }, { signal });
        if (kvs[0]?.createRevision !== createRevision) return this.#gone();
        const wish = { key, startRevision: header!.revision + 1n };
        for await (const { events, canceled } of new Watcher(this.client, wish, { signal })) {
          if (events.some(({ kv }) => kv!.createRevision !== createRevision)) return this.#gone();
          if (canceled) break;
        }
      } catch {
        // Only the renewals decide whether an outage has lasted too long.
      }
      await Bun.sleep(retryMs);
    }
  }

  /** The message is etcdctl's, which scripts match on. */
  #gone(): void {
    this.#killAtMs = 0;
    this.#lost.abort(new Error(this.whenLost));
  }
}
