/**
 * Recognizes a target that began as a copy of the source, but whose leases have expired since. No client renews them
 * there, so this happens within seconds of a restore.
 */
import { wasRefused } from "../../client/grpc-client";
import type { Revision } from "../../base/ids";
import { hashOfKeys } from "./compare";
import { differences } from "./etcd-target";
import { FellBehind, Follower } from "./follower";
import { compactionAfter } from "./source";
import { answerOf, callTimeoutMs, type Store } from "./store";

/** Whether both clusters had the same keys at `revision`. False if either cannot read that revision. */
export async function hadSameKeys(source: Store, store: Store, revision: Revision): Promise<boolean> {
  try {
    return (await hashOfKeys(source, revision, true)) === (await hashOfKeys(store, revision, true));
  } catch (error) {
    if (wasRefused(answerOf(error), "compacted", "futureRev", "corrupt")) return false;
    throw error;
  }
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
  const common = await lastPutOf(source, store, revision).catch((error: unknown) => {
    // The target's history has a gap, so nothing is known about it.
    if (error instanceof FellBehind) return revision;
    throw error;
  });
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
  if (last >= revision) return last;
  // Later puts are visible only in the history, because their keys were deleted again.
  using follower = new Follower(store, last);
  for (let seen = last, heardAtMs = store.clock.monotonicMs(); seen < revision;) {
    if (store.clock.monotonicMs() > heardAtMs + callTimeoutMs) return revision;
    for (const changes of await follower.take(callTimeoutMs)) {
      [seen, heardAtMs] = [Number(changes[0]!.modRevision), store.clock.monotonicMs()];
      if (changes.some(({ version }) => version > 0n)) last = seen;
    }
  }
  return last;
}
