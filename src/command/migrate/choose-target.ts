/** Selects how to write to the migration target. Refuses a target whose own data would be lost. */
import { randomInt } from "node:crypto";
import { wasRefused } from "../../client/grpc-client";
import { plural } from "../../base/text/format";
import { hexId } from "../../base/ids";
import { EtcdTarget, markOf } from "./etcd-target";
import { hadSameKeys, revisionBeforeExpiry } from "./expired-copy";
import { type BatchLimits, KeelsonTarget } from "./keelson-target";
import { answerOf, type Store } from "./store";
import type { Display, Target } from "./target";

export async function chooseTarget(
  source: Store,
  store: Store,
  overwrites: boolean,
  display: Display,
  limits?: BatchLimits,
): Promise<Target> {
  // Only root may list users. So this checks that we have the root role on both clusters, before anything is written.
  for (const side of [source, store]) await side.call("userList", {});
  const { clusterId } = (await source.call("status", {})).header!;
  if (await store.isFrozen()) {
    throw new Error(
      "--to: the target was frozen by an earlier migration; make sure that no client uses it, then unfreeze it with keelson ctl alarm disarm",
    );
  }
  if (clusterId === (await store.call("status", {})).header!.clusterId && (await isSame(source, store))) {
    throw new Error("--from and --to are the same cluster");
  }
  const found = await store.callIfKnown("moveIn", {});
  const revision = found === undefined ? await store.revision() : Number(found.revision);
  if (found !== undefined && found.source !== 0n) {
    if (found.source !== clusterId || revision > (await source.revision())) {
      throw new Error(
        `--to: a migration from another cluster (${hexId(found.source)}) is in progress; finish it, or use a new target`,
      );
    }
    display.say(`resuming the migration from revision ${revision}`);
    return new KeelsonTarget(store, clusterId, found, display, limits);
  }
  const isCopy = revision > 1 && (await hadSameKeys(source, store, revision));
  if (isCopy) display.say(`the target matches the source at revision ${revision}; continuing from there`);
  if (found !== undefined && (isCopy || revision === 1))
    return new KeelsonTarget(store, clusterId, found, display, limits);
  const mark = markOf(clusterId);
  if (isCopy) return new EtcdTarget(store, source, mark, revision, display);
  if (!overwrites && !(await store.leaseIds()).has(mark)) {
    const common = await revisionBeforeExpiry(source, store, revision);
    if (common !== undefined) return new EtcdTarget(store, source, mark, common, display);
    const keys = await store.count();
    if (keys > 0 || found !== undefined) {
      throw new Error(
        `--to: the target already contains data (${plural(keys, "key")}, revision ${revision}); use a new cluster, or pass --overwrite to replace ` +
          "its keys, which assigns new revisions. If the target was restored from a snapshot of the source, the source may have " +
          "compacted that revision; restore a newer snapshot",
      );
    }
  }
  display.say("the target assigns new revisions, and history is not copied");
  return new EtcdTarget(store, source, mark, undefined, display);
}

/**
 * Detects whether source and target are the same cluster: grants a lease on the target and looks for it on the source.
 * Comparing cluster ids would not work, because two clusters started with the same flags have the same id.
 */
async function isSame(source: Store, store: Store): Promise<boolean> {
  const ID = BigInt(randomInt(2 ** 40, 2 ** 48));
  try {
    await store.call("leaseGrant", { ID, TTL: 60n });
  } catch (error) {
    if (!wasRefused(answerOf(error), "movingIn")) throw error;
    return Boolean((await source.callIfKnown("moveIn", {}))?.source);
  }
  const isThere = (await source.leaseIds()).has(ID);
  await store.call("leaseRevoke", { ID });
  return isThere;
}
