/**
 * Recognizes a target that began as a copy of the source, but whose leases have expired since. No client renews them
 * there, so this happens within seconds of a restore.
 */
import type { Revision } from "../base/ids";
import { hashOfKeys } from "./compare";
import { differences } from "./etcd-target";
import { readHistory } from "./follower";
import { compactionAfter } from "./source";
import { ignoring } from "./cluster-reader";
import type { Store } from "./store";

/** Whether both clusters had the same keys at `revision`. False if either cannot read that revision. */
export async function hadSameKeys(source: Store, store: Store, revision: Revision): Promise<boolean> {
  const unreadable = ignoring("compacted", "futureRev", "corrupt");
  const wanted = await hashOfKeys(source, revision, true).catch(unreadable);
  return wanted !== undefined && wanted === (await hashOfKeys(store, revision, true).catch(unreadable));
}

/**
 * Returns a revision at which both clusters had the same keys, if the target at `revision` has no change of its own
 * except for deleted keys with leases. Otherwise returns undefined.
 */
export async function revisionBeforeExpiry(
  source: Store,
  store: Store,
  revision: Revision,
): Promise<Revision | undefined> {
  const common = await lastPutOf(source, store, revision);
  if (common >= revision || !(await hadSameKeys(source, store, common))) return undefined;
  const leases = await store.leaseIds();
  for await (const deleted of differences(store.keys(common), store.keys(revision))) {
    if (deleted.lease !== 0n && !leases.has(deleted.lease)) continue;
    // The source may have deleted this key before the copy was made. If the source still has it, a client of the target
    // has deleted it.
    const [current] = (await source.call("range", { key: deleted.key, keysOnly: true })).kvs;
    if (current?.createRevision === deleted.createRevision) return undefined;
  }
  return common;
}

/** The revision of the target's last put, but at least the oldest revision that both sides can read. */
async function lastPutOf(source: Store, store: Store, revision: Revision): Promise<Revision> {
  let last = 1;
  for await (const { modRevision } of store.keys(revision, true)) last = Math.max(last, Number(modRevision));
  for (const side of [source, store]) last = (await compactionAfter(side, last)) ?? last;
  // Later puts are visible only in the history, because their keys were deleted again.
  const isComplete = await readHistory(store, last, revision, ({ version, modRevision }) => {
    if (version > 0n) last = Number(modRevision);
  });
  return isComplete ? last : revision;
}
