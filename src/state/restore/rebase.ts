/** Turns the state in a snapshot into the first state of another cluster. */
import type { Database } from "bun:sqlite";
import type { ConfigurationChange } from "../../consensus/types";
import type { LogIndex, Revision, Term } from "../../base/ids";
import { ClusterTable } from "../cluster-table";
import { Journal } from "../database/position";
import { backupProgressKind, RecordTable } from "../database/named-records";
import { restoreKind } from "./restores";
import { RowSum } from "../../base/row-sum";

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
}

/**
 * Rewrites a database for a new cluster, in one transaction: replaces the members, removes alarms and resets the
 * applied index. Keys and leases stay. Nobody else may have the database open. Returns the new revision.
 */
export function rebaseState(database: Database, options: RebaseOptions): Revision {
  const journal = new Journal(database);
  const { position } = journal;
  journal.write(0);
  for (const table of ["members", "alarms"]) {
    const rows = database.query<unknown, []>(`DELETE FROM ${table} RETURNING checksum`).values() as [
      number,
    ][];
    for (const [checksum] of rows) position.rows.subtract(checksum);
  }
  const cluster = new ClusterTable(journal);
  // The new cluster keeps the old settings, so load them. `load` adds their checksums to a `RowSum`. It gets a
  // throwaway one, because `position.rows` already includes these checksums.
  cluster.load(new RowSum());
  for (const founder of options.founders) cluster.change(founder);
  // Drops the records of backup progress and restores, which refer to files of the old cluster.
  const records = new RecordTable(cluster.settings);
  records.load();
  for (const { kind, name } of records.list(backupProgressKind)) records.remove(kind, name);
  for (const { name } of records.list(restoreKind)) records.remove(restoreKind, name);
  position.revision += options.bumpRevision;
  if (options.markCompacted) position.compactedRevision = position.revision;
  position.appliedIndex = options.index;
  position.appliedTerm = options.term;
  // The new cluster has a log of its own, in which the old applied index means nothing.
  journal.committedIndex = 0;
  journal.commit();
  return position.revision;
}
