/** Keeps a standby's leases equal to the source's. It may be promoted at any time, so no final pass corrects a TTL. */
import { toBinaryString } from "../../base/bytes";
import type { LeaseId } from "../../base/ids";
import type { Changes } from "../follower";
import { type LeaseTtls, ttlsOf } from "../source";
import type { ClusterReader } from "../cluster-reader";
import type { Target } from "../target";

/** Each TTL takes one request, and the source's writes are not applied meanwhile. */
export const rereadLeasesMax = 256;

export class StandbyLeases {
  /** The TTLs on the standby, the least recently read first. */
  readonly #ttls: Map<LeaseId, bigint>;
  /**
   * For some leases, one key that has been attached since before the TTL was read. A TTL changes only if the lease is
   * revoked and its id is granted again, and that deletes the key.
   */
  readonly #witnesses = new Map<string, LeaseId>();
  readonly #witnessed = new Set<LeaseId>();

  constructor(
    private readonly source: ClusterReader,
    private readonly target: Pick<Target, "grant" | "keepLeases">,
    granted: LeaseTtls,
  ) {
    this.#ttls = new Map(granted);
  }

  /** Call this with all revisions before they are applied, so that no key is stored with the TTL of an earlier lease. */
  grantFor(revisions: readonly Changes[]): Promise<void> {
    const uncertain = new Set<LeaseId>();
    for (const change of revisions.flat()) {
      const [key, { lease }] = [toBinaryString(change.key), change];
      const earlier = this.#witnesses.get(key);
      if (earlier !== undefined && earlier !== lease) {
        this.#witnesses.delete(key);
        this.#witnessed.delete(earlier);
      }
      if (lease === 0n || this.#witnessed.has(lease)) continue;
      uncertain.add(lease);
      this.#witnesses.set(key, lease);
      this.#witnessed.add(lease);
    }
    return this.#read(uncertain);
  }

  /** Copies new and revoked leases. A lease without keys is granted again without any event, so known ones are read in turn. */
  async copy(): Promise<void> {
    const ids = await this.source.leaseIds();
    for (const id of this.#ttls.keys()) if (!ids.has(id)) this.#ttls.delete(id);
    const due = this.#ttls.keys().filter((id) => !this.#witnessed.has(id));
    await this.#read([...ids.difference(this.#ttls), ...due.take(rereadLeasesMax)]);
    await this.target.keepLeases(ids);
  }

  async #read(ids: Iterable<LeaseId>): Promise<void> {
    const ttls = await ttlsOf(this.source, ids);
    await this.target.grant(new Map(ttls.entries().filter(([id, ttl]) => this.#ttls.get(id) !== ttl)));
    for (const [id, ttl] of ttls) {
      this.#ttls.delete(id);
      this.#ttls.set(id, ttl);
    }
  }
}
