/**
 * Finds the acknowledged writes that a repeated or resumed migration would discard. Whatever cannot be traced to the
 * source counts as such a write.
 */
import { toBinaryString } from "../base/bytes";
import { hexId, type LeaseId, type Revision } from "../base/ids";
import { plural, shortened } from "../base/text/format";
import type { KeyValue } from "../proto/gen/etcd/kv_pb";
import { differences } from "./etcd-target";
import { readHistory } from "./follower";
import { markedValues } from "./marks";
import { ttlsOf } from "./source";
import type { Store } from "./store";

export const keyText = (key: Uint8Array): string =>
  JSON.stringify(shortened(Buffer.from(key).toString(), 200));

/** Describes the keys in which the target differs from the source, apart from what the `marks` of a running migration explain. */
export async function lostKeys(source: Store, store: Store, marks?: ReadonlySet<LeaseId>): Promise<string[]> {
  const [revision, leases] = [await store.revision(), await store.leaseIds()];
  // Nobody renews the target's leases while a migration is interrupted.
  const isExpired = async ({ key, lease }: KeyValue): Promise<boolean> => {
    if (marks === undefined || lease === 0n || leases.has(lease)) return false;
    return (await store.call("range", { key, countOnly: true })).count === 0n;
  };
  // A key is lost only if it differs from the source at every revision that it may have been copied from.
  let lost = await keysChangedSinceCopyBegan(store, revision, marks ?? []);
  for (const copied of [...markedValues(marks ?? [], "copied"), await source.revision()]) {
    if (lost?.size === 0 || !(await source.canRead(copied))) continue;
    const differing = new Set<string>();
    for await (const change of differences(source.keys(copied), store.keys(revision)))
      if (!(await isExpired(change))) differing.add(toBinaryString(change.key));
    lost = lost?.intersection(differing) ?? differing;
  }
  if (lost === undefined) return ["all keys"];
  const [first] = lost;
  return first === undefined
    ? []
    : [`${plural(lost.size, "key")}, such as ${keyText(Buffer.from(first, "latin1"))}`];
}

/**
 * After an interrupted copy of all keys, only these keys can be losses; the copy has not reached the others. Returns
 * undefined if there was no such copy, or if the target's history has a gap.
 */
async function keysChangedSinceCopyBegan(
  store: Store,
  revision: Revision,
  marks: Iterable<LeaseId>,
): Promise<Set<string> | undefined> {
  const [start] = markedValues(marks, "copying");
  if (start === undefined) return undefined;
  const changed = new Set<string>();
  const isComplete = await readHistory(store, start, revision, ({ key }) => changed.add(toBinaryString(key)));
  return isComplete ? changed : undefined;
}

/** The leases that clients of the target may have granted, revoked or renewed. `mark` is that of a resumed migration. */
export async function lostLeases(source: Store, store: Store, mark: LeaseId): Promise<string[]> {
  const [theirs, own] = [await source.leaseIds(), await store.leaseIds()];
  const isResumed = own.delete(mark);
  let ids: Set<LeaseId>;
  if (isResumed) ids = await withoutKeys(store, own.difference(theirs));
  else {
    const revoked = await withoutKeys(source, theirs.difference(own));
    // After a cut-over, clients renew only on the target. Following the source would replay its expiries there.
    const grantedOrRenewed = (await source.isFrozen()) ? own.difference(theirs) : own;
    ids = revoked.union(grantedOrRenewed);
  }
  return [...ids].map((id) => `lease ${hexId(id)}`).sort();
}

/** Selects the leases that have no keys. A comparison of keys covers the others. */
async function withoutKeys(side: Store, ids: ReadonlySet<LeaseId>): Promise<Set<LeaseId>> {
  const withKeys = new Set<LeaseId>();
  await ttlsOf(side, ids, (_key, id) => withKeys.add(id));
  return ids.difference(withKeys);
}

/** Whether a target that preserves revisions was filled from `source`, and not from another cluster with the same id. */
export async function isCopyOf(source: Store, store: Store, revision: Revision): Promise<boolean> {
  const current = await source.revision();
  if (revision > current) return false;
  // After a compaction, only the keys that have not changed since `revision` can be compared.
  const at = (await source.canRead(revision)) ? revision : current;
  for await (const { version, modRevision } of differences(source.keys(at), store.keys(revision)))
    if (at === revision || (version > 0n && modRevision <= revision)) return false;
  return true;
}
