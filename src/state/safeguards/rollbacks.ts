/**
 * Puts that are rolled back unless somebody confirms them in time. Each pending rollback is a named record. The key's
 * previous version is copied to a bulk setting, where compaction cannot remove it.
 */
import { fromBinaryString, toBinaryString } from "../../base/bytes";
import type { RefusalName } from "../../base/errors";
import { quotasLevel, retainedBytesLevel } from "../../base/feature-level";
import type { LeaseId, Revision } from "../../base/ids";
import { SharedPool } from "../../base/domain/shared-pool";
import type { Command, EndRollback, PutWithRollback } from "../../proto/gen/keelson/command_pb";
import { openPlain, sealPlain } from "../../base/crypto/seal";
import { type NamedRecords, recordLimits } from "../database/named-records";
import type { SettingsTable, StoredBulk } from "../database/settings-table";
import { contentBytesOf } from "../mvcc/content";
import { parseRecord, recordValue } from "../mvcc/record";
import type { MvccStore } from "../mvcc/store";
import type { GrowthCheck } from "../quotas/growth";
import { type ApplyResult, refusedByQuota } from "../results";
import { resolvePut } from "../txn/txn";
import { type Rollback, rollbackKind, rollbackVersionKind } from "./rollback-records";

const pool = new SharedPool("rollbacks", recordLimits.perKind);

export class Rollbacks {
  readonly #namedRecords: NamedRecords;
  readonly #versions: StoredBulk<Revision, Uint8Array>;
  readonly #store: MvccStore;

  constructor(namedRecords: NamedRecords, settings: SettingsTable, store: MvccStore) {
    this.#namedRecords = namedRecords;
    this.#versions = settings.bulk(rollbackVersionKind);
    this.#store = store;
  }

  get(revision: Revision): Rollback | undefined {
    return this.#namedRecords.get(rollbackKind, String(revision))?.value;
  }

  list(): Rollback[] {
    return this.#namedRecords.list(rollbackKind).map(({ value }) => value);
  }

  /** Whether the put is still the key's newest version. A rollback must never overwrite a later write. */
  applies({ key, revision }: Rollback): boolean {
    return this.#store.index.find(key)?.main === revision;
  }

  /** The lease of the version that the rollback restores. 0 if there is none. */
  leaseOf({ revision }: Rollback): LeaseId {
    const stored = this.#versions.get(revision);
    return stored === undefined ? 0n : parseRecord(openPlain(stored)).lease;
  }

  /** Adds the size of the saved version to `copied`. */
  put(
    { put: request, ifModRevision, seconds }: PutWithRollback,
    { proposedAtMs, user, version: level }: Command,
    growth: GrowthCheck | undefined,
    copied: { bytes: number },
  ): ApplyResult | RefusalName {
    if (request === undefined) return "emptyKey";
    const store = this.#store;
    const key = toBinaryString(request.key);
    const current = store.view(store.index.find(key), store.revision);
    const currentRevision = current?.mod ?? 0;
    if (ifModRevision !== undefined && ifModRevision !== BigInt(currentRevision)) return "keyChanged";
    const resolved = resolvePut(store, request, key);
    if (resolved.refused !== undefined) return resolved.refused;
    // The key's current value may have a pending rollback too. The new rollback then restores the last confirmed value.
    const earlier = this.get(currentRevision);
    const addedBytes =
      earlier === undefined && level >= retainedBytesLevel ? contentBytesOf(key, store.index.find(key)) : 0;
    const breach = growth?.ofPut(request, key, addedBytes);
    if (breach !== undefined) return refusedByQuota(breach, store.revision);
    const savedBytes = earlier?.savedBytes ?? addedBytes;
    const revision = store.revision + 1;
    const previousRevision = earlier?.previousRevision ?? currentRevision;
    const untilMs = Number(proposedAtMs) + seconds * 1_000;
    const isShared = level >= quotasLevel;
    const rollback: Rollback = {
      revision,
      key,
      untilMs,
      previousRevision,
      ...(isShared && user !== "" && { user }),
      ...(savedBytes > 0 && { savedBytes }),
    };
    const total = this.#namedRecords.count(rollbackKind);
    if (isShared && earlier === undefined && total >= pool.capacity) {
      const usage = { total, own: this.list().filter((one) => (one.user ?? "") === user).length };
      if (!pool.admits(usage)) {
        const unfair = pool.breachOf(user, usage);
        return unfair === undefined ? "tooManyRecords" : refusedByQuota(unfair, store.revision);
      }
    }
    const refusal = this.#namedRecords.refusalOf(
      rollbackKind,
      String(earlier?.revision ?? revision),
      rollback,
      isShared ? pool.hardMax : pool.capacity,
    );
    if (refusal !== undefined) return refusal;
    const previous = earlier === undefined ? store.record(key, store.revision) : this.#take(earlier);
    if (previous !== undefined) {
      this.#versions.set(revision, sealPlain(previous));
      copied.bytes += key.length + recordValue(previous).length;
    }
    this.#namedRecords.put(rollbackKind, String(revision), rollback);
    const version = store.put(key, request.key, resolved.value, resolved.lease);
    return { kind: "put", revision, version, previous: resolved.previous };
  }

  end({ revision, keep, byMember }: EndRollback): ApplyResult | RefusalName {
    const rollback = this.get(Number(revision));
    if (rollback === undefined) return "rollbackNotFound";
    const applies = this.applies(rollback);
    if (!applies && !byMember) return "rollbackNotFound";
    const previous = this.#take(rollback);
    if (applies && !keep) this.#restore(rollback.key, previous);
    return { kind: "record", revision: this.#store.writingRevision, version: 0 };
  }

  /** Removes a rollback. Returns the key's saved previous version, or undefined if the key did not exist. */
  #take({ revision }: Rollback): Uint8Array | undefined {
    const stored = this.#versions.get(revision);
    this.#versions.remove(revision);
    this.#namedRecords.remove(rollbackKind, String(revision));
    return stored === undefined ? undefined : openPlain(stored);
  }

  #restore(key: string, previous: Uint8Array | undefined): void {
    const store = this.#store;
    if (previous === undefined) return store.delete(key);
    const { lease: id } = parseRecord(previous);
    const lease = store.leases.get(id);
    // If the old version's lease has ended meanwhile, that version would be gone by now, so the key is deleted.
    if (id !== 0n && lease === undefined) store.delete(key);
    else store.put(key, fromBinaryString(key), recordValue(previous), lease);
  }
}
