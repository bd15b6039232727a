/** Turns the state in a snapshot into the first state of another cluster. */
import type { Database } from "bun:sqlite";
import type { ConfigurationChange } from "../../consensus/types";
import type { LogIndex, Revision, Term } from "../../base/ids";
import { RowSum } from "../../base/row-sum";
import { backupProgressKind, isPaused, lineOf, type Records, storedSchedule } from "../backup-records";
import { Generation } from "../database/generation";
import { rowsOfKinds } from "../database/kinds";
import { ancestorsMax, type Lineage, mergeAncestors } from "../lineage";
import { storedKinds } from "../stored-kinds";
import { removeRows } from "./rows";
import { suspendsPasswords } from "../standby/outdated-passwords";

interface RebaseOptions {
  /** The membership changes that add the founding members of the new cluster. */
  readonly founders: readonly ConfigurationChange[];
  /** The new applied index. It is the index of the log entry that adds the last founding member. */
  readonly index: LogIndex;
  readonly term: Term;
  /**
   * How much the revision is raised, so that clients of the old cluster never see the same revision twice.
   */
  readonly bumpRevision: number;
  /**
   * Marks everything before the new revision as compacted, so that watchers of the old cluster are canceled
   * instead of missing events.
   */
  readonly markCompacted: boolean;
  /** What the caller knows about the snapshot's origin, in addition to the series that the snapshot names. */
  readonly lineage?: Lineage | undefined;
  /** The time of the restore on this machine. */
  readonly atMs?: number;
}

/**
 * Rewrites a database for a new cluster, in one transaction: replaces the members, removes alarms and resets the
 * applied index. Keys and leases stay, and settings follow their declarations. Nobody else may have the database open.
 * Returns the new revision.
 */
export function rebaseState(database: Database, options: RebaseOptions): Revision {
  const state = new Generation(database);
  const { journal } = state;
  const { position } = journal;
  journal.write(0);
  for (const table of ["members", "alarms"]) removeRows(journal, table);
  const dropped = storedKinds.where((kind) => kind.rebase === "drop");
  removeRows(journal, "settings", rowsOfKinds(dropped.filter((kind) => kind.layout !== "record")));
  state.loadMetadata();
  for (const founder of options.founders) state.cluster.change(founder);
  recordLineage(state, options);
  endStandby(state);
  // Removing a named record also raises the version counter of records.
  for (const kind of dropped) if (kind.layout === "record") state.namedRecords.removeAll(kind);
  position.revision += options.bumpRevision;
  if (options.markCompacted) position.compactedRevision = position.revision;
  position.appliedIndex = options.index;
  position.appliedTerm = options.term;
  // The new cluster has a log of its own, in which the old applied index means nothing.
  journal.flushedIndex = 0;
  journal.commit();
  return position.revision;
}

/** A cluster that is restored from a standby is writable. */
function endStandby({ standby, migration, times, store }: Generation): void {
  if (standby.record === undefined) return;
  standby.update({ outdatedPasswords: suspendsPasswords(standby.record) || undefined });
  // The promotion was that of another cluster, so `--standby-of` must not be ignored silently here.
  if (standby.record.role === "promoted") standby.update({ role: "recovered", lastRevision: undefined });
  if (standby.active === undefined) return;
  // All founders must store the same record, so this uses the time of the last revision, and not their clocks.
  for (const _ of times.load(new RowSum()));
  standby.end("recovered", times.timeOf(store.revision) ?? 0);
  migration.skipStep();
  migration.source.remove();
}

/** The backup destinations to which the new cluster must not write. */
function foreignDestinationsOf(records: Records, before: Lineage | undefined, isCopy: boolean): string[] {
  const progress = records.list(backupProgressKind);
  if (!isCopy) return progress.flatMap(({ name, value }) => (isPaused(value) ? name : []));
  const scheduled = storedSchedule(records)?.schedule?.to ?? [];
  const all = [...scheduled, ...progress.map(({ name }) => name), ...(before?.foreignDestinations ?? [])];
  return [...new Set(all)].slice(0, ancestorsMax);
}

/** The backup series of the old cluster become the ancestors of those that the new cluster starts. */
function recordLineage({ namedRecords, lineage, journal, times }: Generation, options: RebaseOptions): void {
  const { lineage: given, bumpRevision, markCompacted, atMs } = options;
  const ancestors = mergeAncestors([
    ...(given?.ancestors ?? []),
    ...namedRecords
      .list(backupProgressKind)
      .sort((a, b) => b.version - a.version)
      .flatMap(({ value }) => lineOf(value)),
    ...(lineage.get()?.ancestors ?? []),
  ]);
  // Only a recovery from the backups takes over the old cluster's destinations.
  const isCopy = given?.isCopy ?? given?.restored === undefined;
  const foreignDestinations = foreignDestinationsOf(namedRecords, lineage.get(), isCopy);
  // In managed mode, the result of an offline restore is rebased again before it starts.
  const lastRecipients = (given ?? lineage.get())?.lastRecipients;
  const starts = lineage.get()?.starts?.slice(-ancestorsMax) ?? [];
  // etcd's snapshots have no times, but the status must still tell this restore from a compaction.
  if (atMs !== undefined && (markCompacted || times.revisionAt(atMs) !== undefined))
    starts.push({ revision: journal.position.revision + bumpRevision, atMs });
  if (ancestors.length + starts.length + foreignDestinations.length > 0)
    lineage.set({ ...given, ancestors, isCopy, foreignDestinations, lastRecipients, starts });
}
