/**
 * Applies a restore entry: turns a snapshot's database into the next state of a running cluster. All members must get
 * the same result, so any change of this behaviour needs a new feature level (`base/feature-level.ts`).
 */
import type { Database } from "bun:sqlite";
import { assert } from "../../base/assert";
import { reservedGenerationsLevel, revocationLevel } from "../../base/feature-level";
import type { LogIndex, Term } from "../../base/ids";
import { rootName } from "../auth/auth-table";
import { Generation } from "../database/generation";
import { bulkPrefix, type Fates, rowsOfKinds } from "../database/kinds";
import type { StoredSetting } from "../database/setting-rows";
import { clockJumpsKind } from "../history/clock-jumps";
import { decodeResultRow, type ResultRow } from "../idempotency/result-rows";
import { noteRestoredUsers } from "../setup";
import { storedKinds } from "../stored-kinds";
import { keepLocks } from "./keep-locks";
import { type Restore, restoreKind } from "./restores";
import { copyRows, removeRows } from "./rows";

/**
 * After a restore, the revision is `max(snapshot's revision, store's revision) + revisionGap`, and all earlier
 * revisions are compacted. The gap ensures that even fully synced watchers are canceled as compacted.
 */
const revisionGap = 1_000;

export interface RestoreEntry {
  readonly restore: Restore;
  readonly index: LogIndex;
  readonly term: Term;
  readonly atMs: number;
}

/**
 * Modifies `snapshot` in place. Its keys and leases stay, except those of locks. Locks, members, alarms and the results of
 * idempotent writes are copied from `running`, which is not modified. Settings follow their declarations. The last entry
 * applied to `running` must be `index - 1`.
 */
export function graftState(
  snapshot: Database,
  running: Database,
  { restore, index, term, atMs }: RestoreEntry,
): void {
  const previous = new Generation(running);
  const { position: before, format } = previous.journal;
  assert(before.appliedIndex === index - 1, `entry ${index} does not follow ${before.appliedIndex}`);
  previous.loadMetadata();
  const original = new Generation(snapshot);
  if (restore.withUsers) original.loadMetadata();
  const restored = new Generation(snapshot);
  const { journal } = restored;
  const { position } = journal;
  journal.write(0);
  journal.raiseFormat(format);
  for (const table of ["members", "alarms", "kept_results"]) removeRows(journal, table);
  for (const table of ["members", "alarms"]) copyRows(running, journal, table);
  // The two databases may have different data keys, so these rows are encoded anew.
  for (const row of running.query("SELECT * FROM kept_results ORDER BY rowid").values() as ResultRow[])
    restored.kept.insert(decodeResultRow(row, previous.journal.sealer));
  // The snapshot may come from a cluster with a higher feature level than this one.
  const knownKinds = storedKinds.knownAt(previous.cluster.featureLevel);
  const settingsWith = (...fates: Fates["restore"][]): string =>
    rowsOfKinds(knownKinds.filter((kind) => fates.includes(kind.restore)));
  const fromSnapshot = settingsWith("from-snapshot", ...(restore.withUsers ? (["with-users"] as const) : []));
  // Bulk rows of unknown kinds may refer to past revisions, so they are dropped. Other unknown rows stay.
  const isUnknownBulk = `(name >= '${bulkPrefix}' AND NOT ${rowsOfKinds(knownKinds)})`;
  removeRows(journal, "settings", `NOT ${fromSnapshot}`);
  const fromCluster = running.query<StoredSetting, []>(
    `SELECT * FROM settings WHERE NOT (${fromSnapshot} OR ${settingsWith("drop")} OR ${isUnknownBulk}) ORDER BY rowid`,
  );
  for (const row of fromCluster.iterate()) {
    const { name, value } = previous.settings.rows.decode(row);
    restored.settings.rows.set(name, value);
  }
  // Time marks map revisions to times, and must be in time order. This function is about to add a mark at `atMs`. The
  // snapshot may have marks at or after that time if its cluster's clock was ahead, so drop those marks.
  removeRows(journal, "time_marks", `time_ms >= ${atMs} OR revision > ${position.revision}`);

  const { reset } = restore;
  const revision = reset ? position.revision : Math.max(before.revision, position.revision) + revisionGap;
  if (!reset) restored.times.written(revision, atMs, -1);
  // The digest of the running cluster continues, and is loaded only at its own index.
  position.appliedIndex = before.appliedIndex;
  position.appliedTerm = before.appliedTerm;
  restored.loadMetadata();
  // Below the compacted revision, so that no watcher gets these rows as events.
  if (restore.keepsLocks) keepLocks(restored, previous, revision - 1);
  if (restore.withUsers) {
    if (restore.keepsAuth) restored.auth.enableWith(previous.auth.user(rootName));
    restored.auth.succeed(previous.auth, previous.cluster.featureLevel);
    if (previous.cluster.featureLevel >= revocationLevel) {
      restored.auth.addRevocations([...original.auth.generations.all]);
      noteRestoredUsers(restored.namedRecords, original.namedRecords, previous.cluster.featureLevel);
    }
    if (previous.cluster.featureLevel >= reservedGenerationsLevel)
      for (const name of previous.auth.userNames())
        if (restored.auth.user(name) === undefined) restored.auth.generations.reserve(name, atMs);
  }
  if (reset) {
    // The migration starts with this entry, so that no client can write to the empty store.
    restored.migration.source.set(BigInt(`0x${reset.source}`));
    restored.migration.progress.set({ step: reset.step + 1, checksum: 0, parts: 0, bytes: 0 });
    restored.migration.resetIndex.set(index);
    // These records refer to revisions of the deleted history.
    restored.namedRecords.removeAll(clockJumpsKind);
  }
  const done: Restore = { ...restore, done: { index, revisionBefore: before.revision, revision, atMs } };
  restored.namedRecords.put(restoreKind, restore.id, done);

  position.revision = revision;
  if (!reset) position.compactedRevision = revision;
  position.appliedIndex = index;
  position.appliedTerm = term;
  restored.digest.add(Buffer.from(restore.id));
  restored.digest.save();
  journal.flushedIndex = 0;
  journal.commit();
}
