/** The part of a graft (`graft.ts`) that carries the running cluster's locks over into the restored state. */
import { fromBinaryString, toBinaryString } from "../../base/bytes";
import type { LeaseId, Revision } from "../../base/ids";
import { RowSum } from "../../base/row-sum";
import type { Generation } from "../database/generation";
import { encodeRecord, encodeTombstone, parseRecord, RecordFields, recordValue } from "../mvcc/record";
import { mayBeLock } from "./lock-rule";

type Versions = Map<string, { readonly sequence: number; readonly lease: LeaseId }>;

/**
 * Gives each key that may be a lock the state that it has in `running`, with its lease. The keys are written at
 * `revision`, and keep their create revisions, which order the contenders and serve as fencing tokens.
 */
export function keepLocks(restored: Generation, running: Generation, revision: Revision): void {
  for (const { leases } of [restored, running]) for (const _ of leases.load(new RowSum()));
  if (restored.leases.size + running.leases.size === 0) return;
  const now = leasedKeys(running, new Map());
  const then = leasedKeys(restored, now);
  // Sorted, because the order of the maps depends on how far this member has compacted.
  const keys = [...new Set([...then.keys(), ...now.keys()])].sort();
  const locks = new Set(keys.filter((key) => mayBeLock(key, then.get(key)?.lease, now.get(key)?.lease)));

  // If the expired lease of an earlier holder returned, that client could renew it, and would not notice its loss.
  const expired = new Set<LeaseId>();
  for (const key of locks) {
    const lease = restored.leases.get(then.get(key)?.lease ?? 0n);
    if (lease === undefined || running.leases.get(lease.id) !== undefined) continue;
    expired.add(lease.id);
    restored.leases.remove(lease);
  }

  let sub = 0;
  const renewed = new Set<LeaseId>();
  for (const key of keys) {
    const [old, current] = [then.get(key), now.get(key)];
    const lease = current && running.leases.get(current.lease)!;
    // Also for an unchanged key: the snapshot may have less of the TTL left than the holder counts on.
    if (lease !== undefined && !renewed.has(lease.id)) {
      renewed.add(lease.id);
      restored.leases.grantAgain(lease.id, lease.grantedTtlSeconds);
    }
    if (!locks.has(key) && !expired.has(old!.lease)) continue;
    const name = fromBinaryString(key);
    let record = encodeTombstone(name, revision);
    if (current !== undefined) {
      const kept = running.store.rows.readOnce(current.sequence);
      const { create, version } = parseRecord(kept);
      record = encodeRecord(name, create, revision, version, recordValue(kept), lease!.encodedId);
    }
    restored.store.rows.append(revision, sub++, record);
  }
}

/** Finds the existing keys that have a lease or are in `others`. A whole key index would need much more memory. */
function leasedKeys({ journal, store, leases }: Generation, others: Versions): Versions {
  // One read transaction, because the member may be compacting meanwhile.
  journal.read();
  const found: Versions = new Map();
  const fields = new RecordFields();
  for (const { sequence, record, start } of store.rows.all()) {
    const { keyStart, keyEnd, version } = parseRecord(record, fields, start);
    // As in the key index, a lease that does not exist counts as none.
    const lease = leases.get(fields.lease)?.id ?? 0n;
    const key = toBinaryString(record.subarray(keyStart, keyEnd));
    if (version > 0 && (lease !== 0n || others.has(key))) found.set(key, { sequence, lease });
    else found.delete(key);
  }
  return found;
}
