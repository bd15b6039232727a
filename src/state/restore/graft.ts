/**
 * Applies a restore entry: turns a snapshot's database into the next state of a running cluster. All members must get
 * the same result, so any change of this behaviour needs a new feature level (`base/feature-level.ts`).
 */
import type { Database } from "bun:sqlite";
import { assert } from "../../base/assert";
import { hardeningLevel } from "../../base/feature-level";
import type { LogIndex, Term } from "../../base/ids";
import { RowSum } from "../../base/row-sum";
import { AuthTable } from "../auth/auth-table";
import { ClusterTable } from "../cluster-table";
import { Journal } from "../database/position";
import { RecordTable } from "../database/named-records";
import { type Restore, restoreKind } from "./restores";
import type { SettingsTable } from "../database/settings-table";
import { TimeMarks } from "../history/time-marks";

/**
 * After a restore, the revision is `max(snapshot's revision, store's revision) + revisionGap`, and all earlier
 * revisions are compacted. The gap ensures that even fully synced watchers are canceled as compacted.
 */
const revisionGap = 1_000;

const usersSettings = "(name = 'auth' OR name GLOB 'auth *')";
/**
 * An SQL condition that matches the settings that refer to past revisions. A restore drops these settings, whether they
 * come from the snapshot or from the running store.
 */
const historySettings = `(name = 'bumps' OR name GLOB 'move *' OR name GLOB '~*' OR name GLOB 'moment:*' OR name GLOB 'record:[[]"moment",*' OR name GLOB 'record:[[]"rollback",*')`;

export interface RestoreEntry {
  readonly restore: Restore;
  readonly index: LogIndex;
  readonly term: Term;
  readonly atMs: number;
}

/**
 * Modifies `snapshot` in place. Its keys and leases stay. Members, alarms, settings and the results of idempotent
 * writes are copied from `running`, which is not modified. The last entry applied to `running` must be `index - 1`.
 */
export function graftState(
  snapshot: Database,
  running: Database,
  { restore, index, term, atMs }: RestoreEntry,
): void {
  const { position: before, format } = new Journal(running);
  assert(before.appliedIndex === index - 1, `entry ${index} does not follow ${before.appliedIndex}`);
  const journal = new Journal(snapshot);
  const { position } = journal;
  journal.write(0);
  journal.raiseFormat(format);
  const replaced = restore.withUsers ? `NOT ${usersSettings}` : "true";
  for (const table of ["members", "alarms", "kept_results"]) {
    removeRows(journal, table, "true");
    copyRows(running, journal, table, "true");
  }
  removeRows(journal, "settings", replaced);
  copyRows(running, journal, "settings", `${replaced} AND NOT ${historySettings}`);
  // Time marks map revisions to times, and must be in time order. This function is about to add a mark at `atMs`. The
  // snapshot may have marks at or after that time if its cluster's clock was ahead, so drop those marks.
  removeRows(journal, "time_marks", `time_ms >= ${atMs} OR revision > ${position.revision}`);

  const revision = Math.max(before.revision, position.revision) + revisionGap;
  new TimeMarks(journal).written(revision, atMs, -1);
  const { settings } = new ClusterTable(journal);
  settings.load(new RowSum());
  if (restore.withUsers) {
    // Set the auth revision higher than in either database. This invalidates all tokens issued before the restore.
    const [own, other] = [authOf(snapshot), authOf(running)];
    settings.set(
      "auth",
      `${own.state} ${(own.revision > other.revision ? own.revision : other.revision) + 1n}`,
    );
    endChangedLogins(settings, running);
  }
  const records = new RecordTable(settings);
  records.load();
  const done: Restore = { ...restore, done: { index, revisionBefore: before.revision, revision, atMs } };
  records.put(restoreKind, restore.id, JSON.stringify(done));

  position.revision = revision;
  position.compactedRevision = revision;
  position.appliedIndex = index;
  position.appliedTerm = term;
  journal.committedIndex = 0;
  journal.commit();
}

/** From feature level 5 on, ends the logins of users to whom the snapshot gives another password. */
function endChangedLogins(restored: SettingsTable, running: Database): void {
  const cluster = new ClusterTable(new Journal(running));
  cluster.load(new RowSum());
  if (cluster.featureLevel < hardeningLevel) return;
  const [before, after] = [new AuthTable(cluster.settings), new AuthTable(restored)];
  before.load();
  after.load();
  after.succeed(before);
}

function removeRows({ database, position }: Journal, table: string, condition: string): void {
  const removed = database.query(`DELETE FROM ${table} WHERE ${condition} RETURNING checksum`).values() as [
    number,
  ][];
  for (const [checksum] of removed) position.rows.subtract(checksum);
}

type Row = Record<string, string | number | Uint8Array> & { readonly checksum: number };

function copyRows(from: Database, { database, position }: Journal, table: string, condition: string): void {
  const rows = from.query<Row, []>(`SELECT * FROM ${table} WHERE ${condition} ORDER BY rowid`);
  const insert = database.query(`INSERT INTO ${table} VALUES (${rows.columnNames.map(() => "?").join()})`);
  for (const row of rows.iterate()) {
    insert.run(...Object.values(row));
    position.rows.add(row.checksum);
  }
}

function authOf(database: Database): { readonly state: string; readonly revision: bigint } {
  const row = database.query<{ value: string }, []>("SELECT value FROM settings WHERE name = 'auth'").get();
  const [state = "off", revision = "1"] = row?.value.split(" ") ?? [];
  return { state, revision: BigInt(revision) };
}
