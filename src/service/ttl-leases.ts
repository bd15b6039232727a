/**
 * The leases of REST puts with `?ttl=`. Each put gets a new lease, so a failed put changes no key's expiry. This member
 * remembers the leases that it granted, and revokes each one when no key is attached to it any more. After a restart,
 * unused leases remain until they expire.
 */
import { create } from "@bufbuild/protobuf";
import type { Call } from "../api/call";
import { StoreError } from "../base/errors";
import type { LeaseId, Revision } from "../base/ids";
import type { MemberWith } from "../member/member";
import { LeaseGrantRequestSchema, RangeRequestSchema } from "../proto/gen/etcd/rpc_pb";
import { parseRecord } from "../state/mvcc/record";
import type { LeaseService } from "./rpc/lease";

type Host = MemberWith<"state">;

const sweepPauseMs = 1_000;
/** How many leases are checked in one step of the sweep. */
const sweepLeasesMax = 1_000;

interface TtlPut<Result> {
  readonly result: Result;
  /** The key's lease at the revision of the put. Undefined if this member cannot read that revision. */
  readonly lease: LeaseId | undefined;
  readonly ttlSeconds: bigint;
}

export class TtlLeases {
  /** The leases whose put has finished, in the order in which the sweep checks them. */
  readonly #granted = new Set<LeaseId>();
  /**
   * Caches the lease that each pending rollback would restore, by the revision of its put. Looking it up may be slow.
   */
  #restoredLeases = new Map<Revision, LeaseId>();
  #isSweeping = false;

  constructor(
    private readonly member: Host,
    private readonly service: LeaseService,
  ) {}

  /**
   * Grants a lease and passes it to `put`. `call` must have no idempotency key: a retry needs a lease with the full TTL,
   * in case the first put was not applied. If it was, `put` returns the stored result, and the new lease stays unused.
   */
  async put<Result extends { readonly revision: Revision }>(
    key: Uint8Array,
    ttlSeconds: number,
    call: Call,
    put: (lease: LeaseId) => Promise<Result>,
  ): Promise<TtlPut<Result>> {
    const request = create(LeaseGrantRequestSchema, { TTL: BigInt(ttlSeconds) });
    const { ID, TTL } = await this.service.leaseGrant(request, call);
    let result: Result;
    try {
      result = await put(ID);
    } catch (error) {
      this.#remember(ID);
      // If the outcome is unknown, as after a timeout, leave the lease to the sweep. Revoking it now could delay the
      // response by a second timeout.
      if (!(error instanceof StoreError) || error.definite) await this.#release(ID);
      throw error;
    }
    this.#remember(ID);
    const lease = this.#leaseAt(key, result.revision);
    const replaced = lease === ID ? this.#leaseAt(key, result.revision - 1) : ID;
    if (replaced !== undefined && this.#granted.has(replaced)) await this.#release(replaced);
    return { result, lease, ttlSeconds: TTL };
  }

  /** The lease of the version that the key had at `revision`, if this member can still read that version. */
  #leaseAt(key: Uint8Array, revision: Revision): LeaseId | undefined {
    const { state } = this.member;
    const read = (at: Revision) => {
      const [record] = state.keys.range(create(RangeRequestSchema, { key, revision: BigInt(at) })).records;
      return record && parseRecord(record);
    };
    try {
      if (revision >= state.compactedRevision) return read(revision)?.lease;
      const current = read(0);
      return current?.mod === revision ? current.lease : undefined;
    } catch (error) {
      if (error instanceof StoreError) return undefined;
      throw error;
    }
  }

  #remember(id: LeaseId): void {
    this.#granted.add(id);
    if (!this.#isSweeping) void this.#sweep();
  }

  /** The leases that pending rollbacks require. Without its lease, a rollback would delete the key. */
  #reservedLeases(): ReadonlySet<LeaseId> {
    const { rollbacks } = this.member.state;
    const known = this.#restoredLeases;
    this.#restoredLeases = new Map(
      rollbacks.list().map((one) => [one.revision, known.get(one.revision) ?? rollbacks.leaseOf(one)]),
    );
    return new Set(this.#restoredLeases.values());
  }

  /** Revokes the lease if it has no keys and is not reserved. The sweep retries after a failure. */
  async #release(id: LeaseId, reserved = this.#reservedLeases()): Promise<void> {
    const { state } = this.member;
    if (state.leases.info(id) === undefined) return void this.#granted.delete(id);
    if (reserved.has(id) || state.leases.keysOf(id, 1).length > 0) return;
    try {
      await this.service.revokeIfUnused(id);
    } catch (error) {
      if (!(error instanceof StoreError)) throw error;
    }
    if (state.leases.info(id) === undefined) this.#granted.delete(id);
  }

  /** Periodically revokes the leases whose key was deleted, or was overwritten through another API or member. */
  async #sweep(): Promise<void> {
    const member = this.member;
    this.#isSweeping = true;
    for (let isBehind = false; this.#granted.size > 0 && !member.stopping;) {
      await (isBehind ? member.yield() : member.pause(sweepPauseMs));
      if (member.stopping) return;
      const ids = this.#granted.values().take(sweepLeasesMax).toArray();
      for (const id of ids) {
        this.#granted.delete(id);
        this.#granted.add(id);
      }
      const reserved = this.#reservedLeases();
      await Promise.all(ids.map((id) => this.#release(id, reserved)));
      isBehind = ids.filter((id) => !this.#granted.has(id)).length > sweepLeasesMax / 2;
    }
    this.#isSweeping = false;
  }
}
