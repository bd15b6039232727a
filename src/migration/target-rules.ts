/**
 * Decides how a migration writes to its target, or why it must not. `choose-target.ts` gathers the facts and acts.
 *
 * There are two ways to write. Keelson can import the source's records, which preserves revisions and history, and
 * rejects its clients' writes meanwhile. Any target can be written through etcd's API, but then numbers the revisions
 * itself. They equal the source's only if the target starts as an exact copy. The rules prefer the import, and replace the
 * target's own keys only on request.
 *
 * `--release`, which some messages name, ends an unfinished import. It does not use these rules.
 */
import { assert } from "../base/assert";
import { type ClusterId, hexId, type LeaseId, type Revision } from "../base/ids";
import { plural } from "../base/text/format";
import { resetSourceId } from "../state/migration";
import { lacksCopy, type StandbyRecord } from "../state/standby/record";
import { markedValues, markId, unfinishedMarkOf } from "./marks";

/** The revision of a cluster to which no key was ever written. */
const emptyRevision: Revision = 1;

/** What a Keelson target reports about imports. */
export interface ImportStatus {
  /** The cluster that is being imported, `resetSourceId` while a reset blocks writes, and otherwise 0. */
  readonly source: ClusterId;
  /** The number of import requests that the target has applied. */
  readonly step: bigint;
  /** False on release 0.8.0 until all members of a new or restored cluster have started. */
  readonly canReset: boolean;
  /** The record of the latest import. Its `source` is 0 if there was none. */
  readonly last?:
    | { readonly source: ClusterId; readonly authRevision: bigint; readonly hasSourceUsers: boolean }
    | undefined;
}

/** These facts cost further requests, up to a scan of both clusters. So each is read only when a rule asks for it. */
export interface CostlyFacts {
  /** The number of keys on the target. */
  readonly keys: number;
  readonly hasUsersBesidesRoot: boolean;
  readonly isSourceFrozen: boolean;
  /** The target is not ahead of the source, and their keys match, except where compaction prevents a comparison. */
  readonly isCopyOfSource: boolean;
  /** Both clusters can read the target's revision, and have the same keys at it. */
  readonly matchesSource: boolean;
  /** A revision at which both had the same keys, if only the expiry of leases has changed the target since. */
  readonly revisionBeforeExpiry: Revision | "none";
}

export interface TargetFacts extends Partial<CostlyFacts> {
  readonly sourceId: ClusterId;
  /** The user has passed `--overwrite`. */
  readonly mayOverwrite: boolean;
  /** The user has passed `--reset-target`. */
  readonly mayReset: boolean;
  /** The target's revision. */
  readonly revision: Revision;
  /** Undefined if the target is etcd. */
  readonly keelson: ImportStatus | undefined;
  /** Set if the target is a standby. */
  readonly standby?: StandbyRecord | undefined;
  /** The target's leases, among them the one that marks an unfinished migration. They are not read during an import. */
  readonly leases: ReadonlySet<LeaseId>;
  /** Marker leases. A migration through etcd's API encodes its progress in their ids (`marks.ts`). */
  readonly marks: ReadonlySet<LeaseId>;
}

export type TargetPlan =
  /** The target imports the source's records after its own revision. */
  | { readonly kind: "import"; readonly summary: string }
  /** The target is a standby of the source, and already has a copy. */
  | { readonly kind: "standby"; readonly summary: string }
  /** The target is saved and emptied, and then imports the source's records. */
  | { readonly kind: "reset"; readonly summary: string; readonly keys: number }
  /** Through etcd's API, the revisions after `commonRevision` are replayed. Without one, the current keys are copied. */
  | { readonly kind: "write"; readonly summary: string; readonly commonRevision?: Revision }
  /** The run stops after the preview. */
  | { readonly kind: "refuse"; readonly summary: string; readonly refusal: string }
  /** The run stops without a preview. */
  | { readonly kind: "fail"; readonly refusal: string };

/** After "need", the caller reads that fact and asks again. */
export type TargetDecision = TargetPlan | { readonly kind: "need"; readonly fact: keyof CostlyFacts };

type CountedFacts = TargetFacts & Pick<CostlyFacts, "keys">;

const need = (fact: keyof CostlyFacts): TargetDecision => ({ kind: "need", fact });

/** Checked before {@link planTarget}. No flag overrides these errors. */
export function clustersRefusal(facts: {
  readonly isTargetFrozen: boolean;
  readonly isSameCluster: boolean;
}): string | undefined {
  // A frozen cluster was the source of a migration, and rejects writes. Clients that were left behind would write to
  // it again once it is unfrozen, so that is left to the operator.
  if (facts.isTargetFrozen)
    return "--to: the target was frozen by an earlier migration; make sure that no client uses it, then unfreeze it with keelson ctl alarm disarm";
  if (facts.isSameCluster) return "--from and --to are the same cluster";
  return undefined;
}

/** The first rule that applies decides. */
export function planTarget(facts: TargetFacts): TargetDecision {
  if (facts.standby !== undefined) return cutOverStandby(facts.standby, facts);
  if (isImporting(facts.keelson)) return resumeImport(facts);
  if (facts.keys === undefined) return need("keys");
  const counted: CountedFacts = { ...facts, keys: facts.keys };
  return (
    resetOnRequest(counted) ??
    refuseInterruptedReset(counted) ??
    importIntoEmptyKeelson(counted) ??
    continueExactCopy(counted) ??
    continueExpiredCopy(counted) ??
    protectOwnData(counted) ??
    replaceKeys(counted)
  );
}

/** No flag replaces the data of a standby. Its keys are compared with the source's before the run changes anything. */
function cutOverStandby(standby: StandbyRecord, { sourceId, revision }: TargetFacts): TargetPlan {
  const fail = (reason: string): TargetPlan => ({ kind: "fail", refusal: `--to: ${reason}` });
  if (lacksCopy(standby, revision))
    return fail("the standby does not have a complete copy yet; see keelson status");
  if (standby.source !== hexId(sourceId))
    return fail(
      `the target is a standby of cluster ${standby.source}, but --from is cluster ${hexId(sourceId)}`,
    );
  if (standby.divergence !== undefined)
    return fail(
      `the standby has stopped following, because ${standby.divergence}; to promote it as it is, use --release`,
    );
  return {
    kind: "standby",
    summary: `a standby of the source at revision ${revision}; it keeps its history`,
  };
}

/**
 * An unfinished import continues, even with `--reset-target`, but only from its own source. Clusters that were started with
 * the same flags have the same id, so the keys must agree too.
 */
function resumeImport({ keelson, sourceId, isCopyOfSource, revision }: TargetFacts): TargetDecision {
  assert(keelson !== undefined, "only Keelson imports records");
  if (keelson.source === sourceId) {
    if (isCopyOfSource === undefined) return need("isCopyOfSource");
    if (isCopyOfSource)
      return { kind: "import", summary: `resuming the migration from revision ${revision}` };
  }
  return {
    kind: "fail",
    refusal: `--to: a migration from another cluster (${hexId(keelson.source)}) is in progress; finish it, end it with --release, or use a new target`,
  };
}

/** `--reset-target` applies only to a target that has something to save, or whose reset was interrupted. */
function resetOnRequest(facts: CountedFacts): TargetDecision | undefined {
  if (!facts.mayReset) return undefined;
  if (facts.revision > emptyRevision || isResetting(facts.keelson)) return resetIfSafe(facts);
  if (!facts.keelson?.canReset) return undefined;
  // Neither leases nor users raise the revision. Root does not count, because a new cluster with --secure has it.
  if (facts.leases.size > 0) return resetIfSafe(facts);
  if (facts.hasUsersBesidesRoot === undefined) return need("hasUsersBesidesRoot");
  return facts.hasUsersBesidesRoot ? resetIfSafe(facts) : undefined;
}

function resetIfSafe(facts: CountedFacts): TargetDecision {
  if (!facts.keelson?.canReset)
    return refuse(facts, "--reset-target requires a Keelson target whose members have all started");
  if (facts.isSourceFrozen === undefined) return need("isSourceFrozen");
  // A source stays frozen after its cut-over. The target then has the only copy of all later writes.
  if (facts.isSourceFrozen)
    return refuse(
      facts,
      "the source is frozen, so a migration may already be complete. To reset the target anyway, first run keelson ctl alarm disarm on the source",
    );
  return {
    kind: "reset",
    keys: facts.keys,
    summary:
      `${contentsOf(facts)}. It will be saved to a file, and then its keys, history, leases and moments will be deleted. ` +
      "Revisions will be those of the source, so restart any clients of the target",
  };
}

/**
 * After an interrupted reset, the target still has its data and rejects writes. The user must choose to delete or keep
 * the data.
 */
function refuseInterruptedReset(facts: CountedFacts): TargetDecision | undefined {
  if (!isResetting(facts.keelson)) return undefined;
  return refuse(
    facts,
    "its reset was interrupted. Pass --reset-target to continue, or --release to keep the data",
  );
}

/** A Keelson cluster with no history can import the source's entire history. */
function importIntoEmptyKeelson({ keelson, revision, leases }: TargetFacts): TargetDecision | undefined {
  if (keelson === undefined || revision !== emptyRevision) return undefined;
  const revoked = leases.size > 0 ? `, but its ${plural(leases.size, "lease")} will be revoked` : "";
  return { kind: "import", summary: `empty${revoked}; revisions and history are preserved` };
}

/** An unchanged copy of the source, such as a restored snapshot, lacks only the later revisions. They keep their numbers. */
function continueExactCopy({ keelson, revision, matchesSource }: TargetFacts): TargetDecision | undefined {
  if (revision <= emptyRevision) return undefined;
  if (matchesSource === undefined) return need("matchesSource");
  if (!matchesSource) return undefined;
  const summary = `the target matches the source at revision ${revision}; continuing from there`;
  return keelson === undefined
    ? { kind: "write", summary, commonRevision: revision }
    : { kind: "import", summary };
}

/**
 * No client renews the leases of a restored copy, so they expire. The resulting deletes are not client writes, so
 * `--overwrite` is not required. They do consume revisions, so even a Keelson target must be written through etcd's
 * API.
 */
function continueExpiredCopy(facts: TargetFacts): TargetDecision | undefined {
  if (mayReplaceKeys(facts)) return undefined;
  if (facts.revisionBeforeExpiry === undefined) return need("revisionBeforeExpiry");
  if (facts.revisionBeforeExpiry === "none") return undefined;
  return {
    kind: "write",
    summary: "a copy of the source in which leases have expired; it assigns new revisions",
    commonRevision: facts.revisionBeforeExpiry,
  };
}

/**
 * Refuses to replace keys that may not have come from the source. A Keelson target with history is refused even if it
 * has no keys, because only a new or reset cluster preserves the source's revisions.
 */
function protectOwnData(facts: CountedFacts): TargetDecision | undefined {
  const isEtcdWithoutKeys = facts.keelson === undefined && facts.keys === 0;
  if (mayReplaceKeys(facts) || isEtcdWithoutKeys) return undefined;
  const remedy = facts.keelson?.canReset ? "pass --reset-target to save and delete it" : "use a new cluster";
  return refuse(
    facts,
    `${remedy}, or pass --overwrite to replace its keys, which assigns new revisions. If the target was restored from a ` +
      "snapshot of the source, the source may have compacted that revision; restore a newer snapshot",
  );
}

function replaceKeys(facts: CountedFacts): TargetPlan {
  assert(facts.keys === 0 || mayReplaceKeys(facts), "replacing keys requires --overwrite or a resumed run");
  const replaced = facts.keys > 0 ? `. Its ${plural(facts.keys, "key")} will be replaced or deleted` : "";
  return { kind: "write", summary: `the target assigns new revisions, and history is not copied${replaced}` };
}

/** When resuming, the target's keys came from the interrupted run. `check-rules.ts` protects later client writes. */
function mayReplaceKeys(facts: TargetFacts): boolean {
  return facts.mayOverwrite || isUnfinished(facts);
}

function refuse(facts: CountedFacts, reason: string): TargetPlan {
  const earlier = earlierMigrationOf(facts);
  const past = earlier === undefined ? "" : `${earlier.text}, and `;
  const summary = contentsOf(facts);
  return { kind: "refuse", summary, refusal: `--to: ${past}${summary}; ${reason}` };
}

function contentsOf({ keys, revision }: CountedFacts): string {
  return `the target already contains data (${plural(keys, "key")}, revision ${revision})`;
}

/**
 * An earlier migration recorded on the target. A new run needs `--discard` to replace data that it cannot trace to the
 * source.
 */
export interface EarlierMigration {
  readonly text: string;
  /** Changes with each write of keys to the target. */
  readonly position: string;
  /** If the target has one of these auth revisions, only the migration has changed its users and roles. */
  readonly authRevisions: readonly number[] | "any";
  readonly isResumed: boolean;
  /** The interrupted migration has replaced the users and roles. */
  readonly hasSourceUsers: boolean;
}

/** Returns undefined if this is the first migration into the target. */
export function earlierMigrationOf(facts: TargetFacts): EarlierMigration | undefined {
  const { keelson, marks, sourceId, revision } = facts;
  if (facts.standby !== undefined)
    return {
      text: "the target is a standby",
      position: "",
      authRevisions: "any",
      isResumed: true,
      hasSourceUsers: facts.standby.access?.hasUsers === true,
    };
  const isResumed = isUnfinished(facts);
  const wasWrittenThroughApi = markedValues(marks, "source").length > 0;
  if (!isResumed && !hasImported(keelson) && !wasWrittenThroughApi) return undefined;
  return {
    text: isResumed ? "the migration was interrupted" : endedMigrationText(facts),
    position: `${sourceId} ${revision} ${keelson?.step}`,
    authRevisions: [...markedValues(marks, "auth"), Number(keelson?.last?.authRevision ?? -1)],
    isResumed,
    hasSourceUsers: isResumed && hasCopiedUsers(facts),
  };
}

function endedMigrationText({ keelson, marks, sourceId }: TargetFacts): string {
  const isFromSource = keelson?.last?.source === sourceId || marks.has(markId("source", sourceId));
  return `a migration${isFromSource ? " from this source" : ""} into the target has already ended`;
}

function hasCopiedUsers({ keelson, marks }: TargetFacts): boolean {
  return isImporting(keelson) ? keelson?.last?.hasSourceUsers === true : marks.has(markId("users", 0));
}

function hasImported(keelson: ImportStatus | undefined): boolean {
  if (keelson === undefined) return false;
  if (keelson.last !== undefined) return keelson.last.source !== 0n;
  // Releases up to 0.5.0 keep no record of a migration, but they count its steps. A reset blocks writes with one step.
  return keelson.step > (isResetting(keelson) ? 1n : 0n);
}

function isUnfinished({ keelson, leases, sourceId }: TargetFacts): boolean {
  return isImporting(keelson) || leases.has(unfinishedMarkOf(sourceId));
}

export function isImporting(keelson: ImportStatus | undefined): boolean {
  return keelson !== undefined && keelson.source !== 0n && !isResetting(keelson);
}

function isResetting(keelson: ImportStatus | undefined): boolean {
  return keelson?.source === resetSourceId;
}

/** Whether a "write" plan can replace keys that are not the source's. An empty target and an exact copy have none. */
export function mayHaveOwnKeys({ revision }: TargetFacts, commonRevision: Revision | undefined): boolean {
  return revision !== emptyRevision && revision !== commonRevision;
}
