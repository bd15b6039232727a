/**
 * Puts that are rolled back unless somebody confirms them in time. Each pending rollback is stored in the `RecordTable`
 * under the put's revision. The key's previous version is copied to `BulkSettings`, where compaction cannot remove it.
 */
import { fromBinaryString, toBinaryString } from "../../base/bytes";
import type { RefusalName } from "../../base/errors";
import type { Revision } from "../../base/ids";
import type { EndRollback, PutWithRollback } from "../../proto/gen/keelson/command_pb";
import { open, seal } from "../../base/seal";
import type { BulkSettings } from "../database/bulk-settings";
import { parseRecord, recordValue } from "../mvcc/record";
import type { MvccStore } from "../mvcc/store";
import type { NamedRecord, RecordTable } from "../database/named-records";
import type { ApplyResult } from "../results";
import { resolvePut } from "../txn/txn";

export const rollbackKind = "rollback";
export const rollbackPrefix = "~rollback:";

export interface Rollback {
  /** The revision of the put. */
  readonly revision: Revision;
  /** The key of the put, as a binary string (one character per byte). */
  readonly key: string;
  /** When the put is rolled back, by the leader's clock as recorded in log entries. */
  readonly untilMs: number;
  /** The revision of the version to restore. 0 if the key did not exist; the rollback then deletes it. */
  readonly previousRevision: Revision;
}

export class Rollbacks {
  readonly #records: RecordTable;
  readonly #rows: BulkSettings;
  readonly #store: MvccStore;

  constructor(records: RecordTable, rows: BulkSettings, store: MvccStore) {
    this.#records = records;
    this.#rows = rows;
    this.#store = store;
  }

  get(revision: Revision): Rollback | undefined {
    const record = this.#records.get(rollbackKind, String(revision));
    return record && rollbackOf(record);
  }

  list(): Rollback[] {
    return this.#records.list(rollbackKind).map(rollbackOf);
  }

  /** Whether the put is still the key's newest version. A rollback must never overwrite a later write. */
  applies({ key, revision }: Rollback): boolean {
    return this.#store.index.find(key)?.main === revision;
  }

  put({ put: request, ifModRevision, seconds }: PutWithRollback, nowMs: number): ApplyResult | RefusalName {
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
    const revision = store.revision + 1;
    const previousRevision = earlier?.previousRevision ?? currentRevision;
    const value = JSON.stringify({
      revision,
      key,
      untilMs: nowMs + seconds * 1_000,
      previousRevision,
    } satisfies Rollback);
    const refusal = this.#records.refusalOf(rollbackKind, String(earlier?.revision ?? revision), value);
    if (refusal !== undefined) return refusal;
    const previous = earlier === undefined ? store.record(key, store.revision) : this.#take(earlier);
    if (previous !== undefined) this.#rows.set(rollbackPrefix + revision, seal(previous).toBase64());
    this.#records.put(rollbackKind, String(revision), value);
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
    const stored = this.#rows.get(rollbackPrefix + revision);
    this.#rows.remove(rollbackPrefix + revision);
    this.#records.remove(rollbackKind, String(revision));
    return stored === undefined ? undefined : open(Uint8Array.fromBase64(stored));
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

function rollbackOf({ value }: NamedRecord): Rollback {
  return JSON.parse(value) as Rollback;
}
