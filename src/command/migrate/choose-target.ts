/** Selects how to write to the migration target. Refuses a target whose own data would be lost. */
import { randomInt } from "node:crypto";
import { wasRefused } from "../../client/grpc-client";
import { plural } from "../../base/text/format";
import { hexId, type Revision } from "../../base/ids";
import { resetSourceId } from "../../state/migration";
import { EtcdTarget, markOf } from "./etcd-target";
import { hadSameKeys, revisionBeforeExpiry } from "./expired-copy";
import { type BatchLimits, KeelsonTarget } from "./keelson-target";
import { resetTarget, type SaveTarget } from "./reset-target";
import { answerOf, type Store } from "./store";
import type { Display, Target } from "./target";

/** What the target is, and how the migration continues with it. Nothing is written until `open` is called. */
export interface TargetChoice {
  readonly resets: boolean;
  /** For the report. */
  readonly summary: string;
  /** Why the migration cannot start. */
  readonly refusal?: string | undefined;
  open(): Promise<Target>;
}

interface TargetOptions {
  readonly overwrites?: boolean | undefined;
  /** If set, a target that is not empty is reset. */
  readonly save?: SaveTarget | undefined;
  readonly display: Display;
  readonly limits?: BatchLimits;
}

export async function chooseTarget(
  source: Store,
  store: Store,
  { overwrites, save, display, limits }: TargetOptions,
): Promise<TargetChoice> {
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
  const mark = markOf(clusterId);
  const keelson = (summary: string): TargetChoice => ({
    summary,
    resets: false,
    open: async () => new KeelsonTarget(store, clusterId, found!, display, limits),
  });
  const etcd = (summary: string, common?: Revision): TargetChoice => ({
    summary,
    resets: false,
    open: async () => new EtcdTarget(store, source, mark, common, display),
  });
  const isSaving = found?.source === resetSourceId;
  if (found?.source && !isSaving) {
    if (found.source !== clusterId || revision > (await source.revision())) {
      throw new Error(
        `--to: a migration from another cluster (${hexId(found.source)}) is in progress; finish it, or use a new target`,
      );
    }
    return keelson(`resuming the migration from revision ${revision}`);
  }
  const keys = await store.count();
  const contents = `the target already contains data (${plural(keys, "key")}, revision ${revision})`;
  const refused = (reason: string): TargetChoice => {
    const refusal = `--to: ${contents}; ${reason}`;
    return { summary: contents, resets: false, refusal, open: () => Promise.reject(new Error(refusal)) };
  };
  if (save !== undefined && (revision > 1 || isSaving)) {
    if (!found?.canReset) return refused("--reset-target requires Keelson 0.5.0 or later on all its members");
    if (await source.isFrozen())
      return refused(
        "the source is frozen, so a migration may already be complete. To reset the target anyway, first run keelson ctl alarm disarm on the source",
      );
    return {
      summary:
        `${contents}. It will be saved to a file, and then its keys, history, leases and moments will be deleted. ` +
        "Revisions will be those of the source, so restart any clients of the target",
      resets: true,
      open: () => resetTarget(store, clusterId, save, display, limits),
    };
  }
  if (isSaving)
    return refused(
      "its reset was interrupted. Pass --reset-target to continue, or --release to keep the data",
    );
  if (found !== undefined && revision === 1) return keelson("empty; revisions and history are preserved");
  if (revision > 1 && (await hadSameKeys(source, store, revision))) {
    const summary = `the target matches the source at revision ${revision}; continuing from there`;
    return found === undefined ? etcd(summary, revision) : keelson(summary);
  }
  if (!overwrites && !(await store.leaseIds()).has(mark)) {
    const common = await revisionBeforeExpiry(source, store, revision);
    if (common !== undefined)
      return etcd("a copy of the source in which leases have expired; it assigns new revisions", common);
    if (keys > 0 || found !== undefined) {
      return refused(
        `${found?.canReset ? "pass --reset-target to save and delete it" : "use a new cluster"}, or pass --overwrite to replace ` +
          "its keys, which assigns new revisions. If the target was restored from a snapshot of the source, the source may have " +
          "compacted that revision; restore a newer snapshot",
      );
    }
  }
  const replaced = keys > 0 ? `. Its ${plural(keys, "key")} will be replaced or deleted` : "";
  return etcd(`the target assigns new revisions, and history is not copied${replaced}`);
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
