/** Examines the target of a migration, and opens it in the way that `target-rules.ts` selects. */
import { randomInt } from "node:crypto";
import { assert } from "../base/assert";
import type { ClusterId, Revision } from "../base/ids";
import { plural } from "../base/text/format";
import { rootName } from "../state/auth/auth-table";
import { EtcdTarget } from "./etcd-target";
import { hadSameKeys, revisionBeforeExpiry } from "./expired-copy";
import type { BatchLimits } from "./importer";
import { KeelsonTarget } from "./keelson-target";
import { isCopyOf, lostKeys, lostLeases } from "./losses";
import { unfinishedMarkOf } from "./marks";
import { resetTarget, type SaveTarget } from "./reset-target";
import { StandbyTarget, standbyRecordIn } from "./standby/cut-over";
import { standbySourceId } from "../state/standby/record";
import { ignoring } from "./cluster-reader";
import type { Store } from "./store";
import { changedAfterChecks, type Display, type Target } from "./target";
import {
  clustersRefusal,
  type CostlyFacts,
  type EarlierMigration,
  earlierMigrationOf,
  isImporting,
  mayHaveOwnKeys,
  planTarget,
  type TargetFacts,
  type TargetPlan,
} from "./target-rules";

interface EarlierRun extends EarlierMigration {
  /** Describes the keys and leases that the new run would discard. */
  lostData(): Promise<string[]>;
}

/** What the target is, and how the migration continues with it. Nothing is written until `open` is called. */
export interface TargetChoice {
  readonly resets: boolean;
  /** True if the target imports the records of a snapshot, to which its request limit does not apply. */
  readonly takesRecords?: boolean;
  readonly isStandby?: boolean;
  readonly earlier?: EarlierRun | undefined;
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
  /** Identifies this run to a standby. Random by default. */
  readonly run?: string;
}

export async function chooseTarget(
  source: Store,
  store: Store,
  options: TargetOptions,
): Promise<TargetChoice> {
  const facts = await gatherFacts(source, store, options);
  const plan = await planWith(source, store, facts);
  if (plan.kind === "fail") throw new Error(plan.refusal);
  const { summary } = plan;
  const open = (): Promise<Target> => openTarget(source, store, facts, plan, options);
  if (plan.kind === "refuse") return { summary, resets: false, refusal: plan.refusal, open };
  const earlier = earlierMigrationOf(facts);
  return {
    summary,
    resets: plan.kind === "reset",
    isStandby: plan.kind === "standby",
    takesRecords: plan.kind !== "write",
    earlier: earlier && { ...earlier, lostData: () => lostData(source, store, facts, plan, earlier) },
    open,
  };
}

/** Rejects if the two clusters cannot be used at all. */
async function gatherFacts(source: Store, store: Store, options: TargetOptions): Promise<TargetFacts> {
  // Only root may list users. So this checks that we have the root role on both clusters, before anything is written.
  for (const side of [source, store]) await side.call("userList", {});
  const sourceId = await clusterIdOf(source);
  const isTargetFrozen = await store.isFrozen();
  // A frozen target would reject the lease that `isSame` grants.
  const mayBeSame = !isTargetFrozen && sourceId === (await clusterIdOf(store));
  const isSameCluster = mayBeSame && (await isSame(source, store));
  const refusal = clustersRefusal({ isTargetFrozen, isSameCluster });
  if (refusal !== undefined) throw new Error(refusal);
  const keelson = await store.callIfKnown("moveIn", {});
  return {
    sourceId,
    mayOverwrite: options.overwrites === true,
    mayReset: options.save !== undefined,
    keelson,
    standby: keelson?.source === standbySourceId ? standbyRecordIn(keelson) : undefined,
    revision: keelson === undefined ? await store.revision() : Number(keelson.revision),
    marks: await store.marks(),
    leases: isImporting(keelson) ? new Set() : await store.leaseIds(),
  };
}

async function planWith(source: Store, store: Store, facts: TargetFacts): Promise<TargetPlan> {
  const decision = planTarget(facts);
  if (decision.kind !== "need") return decision;
  assert(facts[decision.fact] === undefined, "a rule requested a fact that was already read");
  const added = await readFact(source, store, facts.revision, decision.fact);
  return planWith(source, store, { ...facts, ...added });
}

async function readFact(
  source: Store,
  store: Store,
  revision: Revision,
  fact: keyof CostlyFacts,
): Promise<Partial<CostlyFacts>> {
  switch (fact) {
    case "keys":
      return { keys: await store.count() };
    case "hasUsersBesidesRoot": {
      const { users } = await store.call("userList", {});
      return { hasUsersBesidesRoot: users.some((name) => name !== rootName) };
    }
    case "isSourceFrozen":
      return { isSourceFrozen: await source.isFrozen() };
    case "isCopyOfSource":
      return { isCopyOfSource: await isCopyOf(source, store, revision) };
    case "matchesSource":
      return { matchesSource: await hadSameKeys(source, store, revision) };
    case "revisionBeforeExpiry":
      return { revisionBeforeExpiry: (await revisionBeforeExpiry(source, store, revision)) ?? "none" };
  }
}

async function lostData(
  source: Store,
  store: Store,
  facts: TargetFacts,
  plan: TargetPlan,
  { isResumed }: EarlierMigration,
): Promise<string[]> {
  // The target has rejected its clients' writes since the import began.
  if (isImporting(facts.keelson)) return [];
  let keys: string[] = [];
  if (plan.kind === "reset") keys = [`its ${plural(plan.keys, "key")} at revision ${facts.revision}`];
  else if (plan.kind === "write" && mayHaveOwnKeys(facts, plan.commonRevision))
    keys = await lostKeys(source, store, isResumed ? facts.marks : undefined);
  return [...keys, ...(await lostLeases(source, store, unfinishedMarkOf(facts.sourceId)))];
}

async function openTarget(
  source: Store,
  store: Store,
  facts: TargetFacts,
  plan: TargetPlan,
  { save, display, limits, run }: TargetOptions,
): Promise<Target> {
  const { sourceId, revision, keelson } = facts;
  switch (plan.kind) {
    case "import":
      assert(keelson !== undefined, "only Keelson imports records");
      return new KeelsonTarget(
        store,
        sourceId,
        { revision: BigInt(revision), step: keelson.step },
        display,
        limits,
      );
    case "standby":
      return new StandbyTarget(
        store,
        { revision: BigInt(revision), step: keelson!.step },
        display,
        limits,
        run,
      );
    case "write":
      return new EtcdTarget(store, source, sourceId, plan.commonRevision, display).open(revision);
    case "reset":
      assert(save !== undefined, "a reset requires --reset-target");
      return resetTarget(store, sourceId, saveAsChecked(save, facts), display, limits);
    case "refuse":
    case "fail":
      throw new Error(plan.refusal);
  }
}

/**
 * After an earlier migration, `--discard` confirms a reset at one revision only. Fails the save if the revision has
 * changed.
 */
function saveAsChecked(save: SaveTarget, facts: TargetFacts): SaveTarget {
  if (earlierMigrationOf(facts) === undefined) return save;
  return (revision) =>
    revision === facts.revision ? save(revision) : Promise.reject(new Error(changedAfterChecks));
}

async function clusterIdOf(side: Store): Promise<ClusterId> {
  return (await side.call("status", {})).header!.clusterId;
}

/**
 * Detects whether source and target are the same cluster: grants a lease on the target and looks for it on the source.
 * Comparing cluster ids would not work, because two clusters started with the same flags have the same id.
 */
async function isSame(source: Store, store: Store): Promise<boolean> {
  const ID = BigInt(randomInt(2 ** 40, 2 ** 48));
  const granted = await store.call("leaseGrant", { ID, TTL: 60n }).catch(ignoring("movingIn", "standby"));
  if (granted === undefined) return Boolean((await source.callIfKnown("moveIn", {}))?.source);
  const isThere = (await source.leaseIds()).has(ID);
  await store.call("leaseRevoke", { ID });
  return isThere;
}
