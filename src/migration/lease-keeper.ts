/**
 * During a migration, clients renew their leases only on the source cluster. So this module grants the same leases on
 * the target cluster, and keeps them alive there.
 */
import { plural } from "../base/text/format";
import type { LeaseId } from "../base/ids";
import type { LeaseTtls } from "./source";
import { ignoring, inParallel } from "./cluster-reader";
import type { Store } from "./store";

const tickMs = 250;
const renewTimeoutMs = 5_000;
const renewalsPerStream = 1_000;

export class LeaseKeeper {
  readonly #leases = new Map<LeaseId, { readonly everyMs: number; dueAtMs: number }>();
  readonly #timer = setInterval(() => void this.#tick(), tickMs).unref();
  #isRenewing = false;

  constructor(readonly store: Store) {}

  [Symbol.dispose](): void {
    clearInterval(this.#timer);
  }

  has(id: LeaseId): boolean {
    return this.#leases.has(id);
  }

  grant(ttls: LeaseTtls): Promise<void> {
    return inParallel(ttls, 32, async ([ID, TTL]) => {
      if (this.has(ID)) return;
      await this.store.call("leaseGrant", { ID, TTL }).catch(ignoring("leaseExist"));
      this.#leases.set(ID, { everyMs: (Number(TTL) * 1_000) / 4, dueAtMs: 0 });
    });
  }

  async revoke(ID: LeaseId): Promise<void> {
    this.#leases.delete(ID);
    await this.store.call("leaseRevoke", { ID }).catch(ignoring("leaseNotFound"));
  }

  /** Renews every lease to its full TTL. Rejects if one has already expired. */
  async renewAll(): Promise<void> {
    const ended = await this.#renewEach();
    if (ended.length > 0)
      throw new Error(`--to: ${plural(ended.length, "lease")} expired on the target during the migration`);
  }

  /** Renews every lease. Forgets those that have already expired, so that {@link grant} grants them again. */
  async renewOrForget(): Promise<void> {
    for (const id of await this.#renewEach()) await this.revoke(id);
  }

  #renewEach(): Promise<LeaseId[]> {
    return this.#renew([...this.#leases.keys()]).catch((error: unknown) =>
      Promise.reject(this.store.failure(error)),
    );
  }

  async #tick(): Promise<void> {
    if (this.#isRenewing) return;
    this.#isRenewing = true;
    const nowMs = performance.now();
    const due = this.#leases
      .entries()
      .filter(([, { dueAtMs }]) => dueAtMs <= nowMs)
      .map(([id]) => id);
    // Errors are ignored, because the next tick retries. If a lease expires anyway, the final `renewAll` reports it.
    await this.#renew(due.toArray()).catch(() => 0);
    this.#isRenewing = false;
  }

  /** Sends a keep-alive for each lease. Resolves with those that had already expired. */
  async #renew(ids: LeaseId[]): Promise<LeaseId[]> {
    const ended: LeaseId[] = [];
    while (ids.length > 0) {
      const [first, ...others] = ids.splice(0, renewalsPerStream);
      const signal = AbortSignal.any([this.store.signal, AbortSignal.timeout(renewTimeoutMs)]);
      const stream = await this.store.client.stream("leaseKeepAlive", { ID: first! }, { signal });
      for (const ID of others) stream.send({ ID });
      let answers = 0;
      for await (const { ID, TTL } of stream) {
        const lease = this.#leases.get(ID);
        if (lease !== undefined) lease.dueAtMs = performance.now() + lease.everyMs;
        if (TTL <= 0n) ended.push(ID);
        if (++answers > others.length) break;
      }
    }
    return ended;
  }
}
