/** Selects how to write to the migration target. Refuses a target whose own data would be lost. */
import { randomInt } from "node:crypto";
import { plural } from "../base/text/format";
import { hexId, type Revision } from "../base/ids";
import { rootName } from "../state/auth/auth-table";
import { resetSourceId } from "../state/migration";
import { EtcdTarget } from "./etcd-target";
import { hadSameKeys, revisionBeforeExpiry } from "./expired-copy";
import { type BatchLimits, KeelsonTarget } from "./keelson-target";
import { isCopyOf, lostKeys, lostLeases } from "./losses";
import { markId, markedValues, unfinishedMarkOf } from "./marks";
import { resetTarget, type SaveTarget } from "./reset-target";
import { ignoring, type Store } from "./store";
import { changedAfterChecks, type Display, type Target } from "./target";

/** A migration that the target remembers. */
interface EarlierMigration {
  readonly text: string;
  /** Changes with each write of keys to the target. */
  readonly position: string;
  /** If the target has one of these auth revisions, only the migration has changed its users and roles. */
  readonly authRevisions: readonly number[];
  readonly isResumed: boolean;
  /** The interrupted migration has replaced the users and roles. */
  readonly hasSourceUsers: boolean;
  /** Describes the keys and leases that the new run would discard. */
  lostData(): Promise<string[]>;
}

/** What the target is, and how the migration continues with it. Nothing is written until `open` is called. */
export interface TargetChoice {
  readonly resets: boolean;
  /** True if the target imports the records of a snapshot, to which its request limit does not apply. */
  readonly takesRecords?: boolean;
  readonly earlier?: EarlierMigration | undefined;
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
  const [mark, marks] = [unfinishedMarkOf(clusterId), await store.marks()];
  const isSaving = found?.source === resetSourceId;
  const isImporting = Boolean(found?.source) && !isSaving;
  const leases = isImporting ? new Set() : await store.leaseIds();
  const isResumed = isImporting || leases.has(mark);
  // Releases up to 0.5.0 keep no record of a migration, but they count its steps.
  const hasImported = found?.last ? found.last.source !== 0n : (found?.step ?? 0n) > (isSaving ? 1n : 0n);
  const isRepeated = isResumed || hasImported || markedValues(marks, "source").length > 0;
  const isFromSource = found?.last?.source === clusterId || marks.has(markId("source", clusterId));
  const past = isResumed
    ? "the migration was interrupted"
    : `a migration${isFromSource ? " from this source" : ""} into the target has already ended`;
  const earlier = (keys: () => Promise<string[]> | string[]): EarlierMigration | undefined =>
    isRepeated
      ? {
          text: past,
          position: `${clusterId} ${revision} ${found?.step}`,
          authRevisions: [...markedValues(marks, "auth"), Number(found?.last?.authRevision ?? -1)],
          isResumed,
          hasSourceUsers: isImporting
            ? found?.last?.hasSourceUsers === true
            : isResumed && marks.has(markId("users", 0)),
          lostData: async () => [
            ...(await keys()),
            ...(isImporting ? [] : await lostLeases(source, store, mark)),
          ],
        }
      : undefined;
  const keelson = (summary: string): TargetChoice => ({
    summary,
    resets: false,
    takesRecords: true,
    earlier: earlier(() => []),
    open: async () => new KeelsonTarget(store, clusterId, found!, display, limits),
  });
  const etcd = (summary: string, common?: Revision): TargetChoice => ({
    summary,
    resets: false,
    earlier: earlier(() =>
      common === revision || revision === 1 ? [] : lostKeys(source, store, isResumed ? marks : undefined),
    ),
    open: () => new EtcdTarget(store, source, clusterId, common, display).open(revision),
  });
  if (found !== undefined && isImporting) {
    if (found.source !== clusterId || !(await isCopyOf(source, store, revision))) {
      throw new Error(
        `--to: a migration from another cluster (${hexId(found.source)}) is in progress; finish it, end it with --release, or use a new target`,
      );
    }
    return keelson(`resuming the migration from revision ${revision}`);
  }
  const keys = await store.count();
  const contents = `the target already contains data (${plural(keys, "key")}, revision ${revision})`;
  const refused = (reason: string): TargetChoice => {
    const refusal = `--to: ${isRepeated ? `${past}, and ` : ""}${contents}; ${reason}`;
    return { summary: contents, resets: false, refusal, open: () => Promise.reject(new Error(refusal)) };
  };
  // Neither leases nor users raise the revision. A new cluster with --secure already has root.
  const isUsed = async () =>
    leases.size > 0 || (await store.call("userList", {})).users.some((name) => name !== rootName);
  if (save !== undefined && (revision > 1 || isSaving || (found?.canReset && (await isUsed())))) {
    if (!found?.canReset) return refused("--reset-target requires Keelson 0.5.0 or later on all its members");
    if (await source.isFrozen())
      return refused(
        "the source is frozen, so a migration may already be complete. To reset the target anyway, first run keelson ctl alarm disarm on the source",
      );
    // A confirmed loss covers no later write.
    const saveAsChecked: SaveTarget = (blocked) =>
      isRepeated && blocked !== revision ? Promise.reject(new Error(changedAfterChecks)) : save(blocked);
    return {
      summary:
        `${contents}. It will be saved to a file, and then its keys, history, leases and moments will be deleted. ` +
        "Revisions will be those of the source, so restart any clients of the target",
      resets: true,
      takesRecords: true,
      earlier: earlier(() => [`its ${plural(keys, "key")} at revision ${revision}`]),
      open: () => resetTarget(store, clusterId, saveAsChecked, display, limits),
    };
  }
  if (isSaving)
    return refused(
      "its reset was interrupted. Pass --reset-target to continue, or --release to keep the data",
    );
  if (found !== undefined && revision === 1)
    return keelson(
      `empty${leases.size > 0 ? `, but its ${plural(leases.size, "lease")} will be revoked` : ""}; revisions and history are preserved`,
    );
  if (revision > 1 && (await hadSameKeys(source, store, revision))) {
    const summary = `the target matches the source at revision ${revision}; continuing from there`;
    return found === undefined ? etcd(summary, revision) : keelson(summary);
  }
  if (!overwrites && !isResumed) {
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
  const granted = await store.call("leaseGrant", { ID, TTL: 60n }).catch(ignoring("movingIn"));
  if (granted === undefined) return Boolean((await source.callIfKnown("moveIn", {}))?.source);
  const isThere = (await source.leaseIds()).has(ID);
  await store.call("leaseRevoke", { ID });
  return isThere;
}
