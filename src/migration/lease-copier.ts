/** Keeps the target's leases equal to the source's. Reading a TTL takes one request, so as few as possible are read. */
import { toBinaryString } from "../base/bytes";
import type { LeaseId } from "../base/ids";
import type { Changes } from "./follower";
import { ttlsOf } from "./source";
import type { Store } from "./store";
import type { Target } from "./target";

export class LeaseCopier {
  /** The TTLs that were granted on the target. */
  readonly #ttls = new Map<LeaseId, bigint>();
  /**
   * Keys that were attached to a lease when its TTL was read, and have not changed since. A TTL changes only if the lease
   * is revoked and its id is granted again, and that would have deleted the key.
   */
  readonly #witnesses = new Map<string, LeaseId>();

  constructor(
    private readonly source: Store,
    private readonly target: Pick<Target, "grant" | "keepLeases">,
  ) {}

  get size(): number {
    return this.#ttls.size;
  }

  /** Call this if the target has received revisions that {@link grantFor} has not seen. */
  forget(): void {
    this.#ttls.clear();
    this.#witnesses.clear();
  }

  /** Grants the leases that these revisions refer to. */
  grantFor(revisions: readonly Changes[]): Promise<void> {
    const unknown = new Set<LeaseId>();
    for (const { key, lease } of revisions.flat()) {
      this.#witnesses.delete(toBinaryString(key));
      if (lease !== 0n && !this.#ttls.has(lease)) unknown.add(lease);
    }
    return this.#grant(unknown);
  }

  /** Copies new and revoked leases. */
  copy(): Promise<void> {
    return this.#copyExcept(new Set(this.#ttls.keys()));
  }

  /** Also finds the leases that were granted again with another TTL. */
  copyExactly(): Promise<void> {
    return this.#copyExcept(new Set(this.#witnesses.values()).intersection(this.#ttls));
  }

  async #copyExcept(unchanged: ReadonlySet<LeaseId>): Promise<void> {
    const ids = await this.source.leaseIds();
    await this.#grant(ids.difference(unchanged));
    await this.target.keepLeases(ids);
    for (const id of this.#ttls.keys()) if (!ids.has(id)) this.#ttls.delete(id);
  }

  async #grant(ids: ReadonlySet<LeaseId>): Promise<void> {
    const ttls = await ttlsOf(this.source, ids, (key, id) => this.#witnesses.set(toBinaryString(key), id));
    const changed = new Map(ttls.entries().filter(([id, ttl]) => this.#ttls.get(id) !== ttl));
    await this.target.grant(changed);
    for (const [id, ttl] of changed) this.#ttls.set(id, ttl);
  }
}
