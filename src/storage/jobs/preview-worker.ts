/** A Worker that keeps one snapshot open, so that the snapshot can be read, compared and restored. */
import type { Database } from "bun:sqlite";
import { renameSync, rmSync, statSync } from "node:fs";
import { dirname } from "node:path";
import { DataKeys } from "../../base/crypto/data-keys";
import type { ReportProgress } from "../../base/ports";
import { type RestoredAccess, restoredAccess } from "../../state/auth/restored-access";
import { readAuth, readStandby } from "../../state/database/generation";
import { outdatedPasswordsWarning, mayHaveOldPasswords } from "../../state/standby/outdated-passwords";
import { Journal } from "../../state/database/position";
import { RevisionRows } from "../../state/mvcc/revision-rows";
import { keysOf, neededKeysOf, withKeys } from "../../state/database/sealer";
import { raisedRevision } from "../../state/restore/raised-revision";
import { StateMachine } from "../../state/state-machine";
import { half, type SnapshotFacts, snapshotToDatabase } from "../snapshot-file";
import { openStateDatabase } from "../sqlite";
import { connect } from "../connection";
import { type Bounds, type ChangedKey, Comparison, type LevelQuery } from "./comparison";
import { hashFile } from "./hash-file";
import { answerJobs } from "./job-thread";
import { endIfUnwanted } from "./pace";
import { refuseWithoutSpace } from "./free-space";

/** The jobs of this Worker. The first is "open", "adopt" or "create", the last "close". */
export type PreviewJob =
  /** Converts the snapshot `file` to a state database at `to`, and deletes `file`. */
  | {
      readonly kind: "open";
      readonly file: string;
      readonly to: string;
      readonly checkpointBytes: number;
      readonly compression: boolean;
      readonly keys: SharedArrayBuffer;
    }
  /** Instead of "open": moves the state database `file` to `to`. */
  | { readonly kind: "adopt"; readonly file: string; readonly to: string; readonly keys: SharedArrayBuffer }
  /** Instead of "open": creates an empty database at `to`. "append" adds keys to it, and "index" finishes it. */
  | { readonly kind: "create"; readonly to: string; readonly keys: SharedArrayBuffer }
  | { readonly kind: "append"; readonly records: readonly Uint8Array[]; readonly checkpointBytes: number }
  | { readonly kind: "index" }
  | {
      readonly kind: "changes";
      readonly changes: readonly ChangedKey[];
      readonly keys: "all" | "known";
      readonly checkpointBytes: number;
    }
  | { readonly kind: "follow" | "access"; readonly path: string }
  | { readonly kind: "level"; readonly query: LevelQuery }
  | { readonly kind: "record"; readonly key: string }
  | { readonly kind: "records"; readonly keys: readonly string[]; readonly bytesMax: number }
  | { readonly kind: "keys"; readonly bounds: Bounds; readonly keysMax: number }
  | {
      readonly kind: "differences";
      readonly bounds: Bounds;
      readonly keysMax: number;
      readonly bytesMax: number;
    }
  /**
   * Verifies that the converted database is intact and can be loaded. Returns its size and SHA-256. With `isForeign`,
   * first raises its revision.
   */
  | { readonly kind: "prove"; readonly isForeign: boolean }
  | { readonly kind: "close" };

export interface ProvenFile {
  readonly bytes: number;
  readonly digest: Uint8Array;
  /** The fingerprints of the data keys that the file needs. */
  readonly dataKeys: string[];
}

/**
 * The highest revision accepted in a snapshot. JavaScript integers are exact up to 2^53, so this limit leaves room
 * for new revisions.
 */
const revisionMax = 2 ** 52;

let unwanted: Int32Array;
let snapshot: Database | undefined;
let comparison: Comparison | undefined;
let appending: { readonly journal: Journal; readonly rows: RevisionRows } | undefined;
let isRaised = false;
const step = () => endIfUnwanted(unwanted);

function open(job: PreviewJob & { kind: "open" }, tell: ReportProgress): SnapshotFacts {
  const { file, to, checkpointBytes, compression } = job;
  const keys = new DataKeys(job.keys);
  refuseWithoutSpace(dirname(to), statSync(file).size + checkpointBytes);
  const facts = snapshotToDatabase(
    file,
    to,
    (done, total) => {
      step();
      half(tell, 0)(done, total);
    },
    { keys, compression },
  );
  rmSync(file);
  openDatabase(job, half(tell, 1));
  return facts;
}

function openDatabase(
  { file, to, keys }: PreviewJob & { kind: "open" | "adopt" },
  tell: ReportProgress,
): void {
  snapshot = withKeys(connect(to, "write"), new DataKeys(keys));
  // Turns WAL mode off, because the other members download only the database file.
  snapshot.run("PRAGMA trusted_schema = OFF; PRAGMA journal_mode = DELETE; PRAGMA query_only = ON");
  using expected = openStateDatabase(":memory:");
  if (schemaOf(snapshot) !== schemaOf(expected))
    throw new Error(`${file} was modified: its tables do not match Keelson's schema`);
  index(snapshot, tell);
}

function index(database: Database, tell: ReportProgress): void {
  // The comparison sorts the names of all keys, which must not reach the disk of an encrypted member.
  const scratchPath = keysOf(database).active === undefined ? `${database.filename}.keys` : ":memory:";
  comparison = new Comparison(scratchPath, database, step);
  comparison.readSnapshot(tell);
}

function create(to: string, keys: DataKeys): void {
  snapshot = openStateDatabase(to, keys);
  // The file does not outlive the process, so it needs no durability.
  snapshot.run("PRAGMA journal_mode = MEMORY; PRAGMA synchronous = OFF");
  const journal = new Journal(snapshot);
  appending = { journal, rows: new RevisionRows(journal) };
}

/** The database is only compared and never loaded, so the revisions of its rows do not matter. */
function append(records: readonly Uint8Array[], checkpointBytes: number): void {
  const { journal, rows } = appending!;
  const bytes = records.reduce((sum, { length }) => sum + length, 0);
  refuseWithoutSpace(dirname(snapshot!.filename), bytes + checkpointBytes);
  journal.write(0);
  for (const record of records) rows.append(1, 0, record);
  journal.commit();
}

function saveChanges({ changes, keys, checkpointBytes }: PreviewJob & { kind: "changes" }): void {
  const bytes = changes.reduce((sum, { key, old }) => sum + key.length + (old?.length ?? 0), 0);
  refuseWithoutSpace(dirname(snapshot!.filename), bytes + checkpointBytes);
  comparison!.saveChanges(changes, keys);
}

/**
 * The schema's SQL without differences in spelling. Release 0.1.0 wrote the same tables with other case, quotes and
 * spacing, and without NOT NULL on primary keys.
 */
function schemaOf(database: Database): string {
  const rows = database.query("SELECT sql FROM sqlite_master ORDER BY name").values() as [string | null][];
  return JSON.stringify(
    rows.map(([sql]) =>
      sql
        ?.toLowerCase()
        .replaceAll(/`(\w+)`/g, "$1")
        .match(/\w+|\S/g)
        ?.join(" ")
        .replaceAll("primary key not null", "primary key"),
    ),
  );
}

/**
 * A restore continues above the revision of the staged file, so members of every release follow this raise. It happens
 * only once, because the staged file of an earlier restore may be a link to this database.
 */
function raiseRevision(database: Database): void {
  if (isRaised) return;
  const [[writtenAtMs]] = database.query("SELECT max(time_ms) FROM time_marks").values() as [[number | null]];
  // The comparison keeps a read transaction open.
  const wasReading = database.inTransaction;
  if (wasReading) database.run("END");
  database.run("PRAGMA query_only = OFF");
  try {
    const journal = new Journal(database);
    journal.write(0);
    journal.position.revision = raisedRevision(
      journal.position.revision,
      writtenAtMs ?? undefined,
      Date.now(),
    );
    journal.commit();
    isRaised = true;
  } finally {
    if (database.inTransaction) database.run("ROLLBACK");
    database.run("PRAGMA query_only = ON");
    if (wasReading) database.run("BEGIN");
  }
}

/**
 * Checks that members can restore this database. Once the restore entry is committed, it is too late to
 * refuse.
 */
function prove(path: string): ProvenFile {
  using database = withKeys(connect(path, "read"), keysOf(snapshot!));
  const [[verdict]] = database.query("PRAGMA integrity_check(1)").values() as [[string]];
  if (verdict !== "ok") throw new Error(`the snapshot is damaged: ${verdict}`);
  const { revision } = StateMachine.open(database);
  if (revision > revisionMax) throw new Error(`the snapshot's revision exceeds ${revisionMax}`);
  return { ...hashFile(path, step), dataKeys: neededKeysOf(database) };
}

function compareAccess(path: string): RestoredAccess {
  using running = withKeys(connect(path, "write"), keysOf(snapshot!));
  running.run("PRAGMA busy_timeout = 5000; PRAGMA query_only = ON");
  const access = restoredAccess(running.transaction(readAuth)(running), readAuth(snapshot!));
  if (!mayHaveOldPasswords(readStandby(snapshot!))) return access;
  return { ...access, granted: [...access.granted, `Passwords: ${outdatedPasswordsWarning}`] };
}

function perform(job: PreviewJob, tell: ReportProgress): unknown {
  switch (job.kind) {
    case "open":
      return open(job, tell);
    case "adopt":
      renameSync(job.file, job.to);
      return openDatabase(job, tell);
    case "create":
      return create(job.to, new DataKeys(job.keys));
    case "append":
      return append(job.records, job.checkpointBytes);
    case "index":
      return index(snapshot!, tell);
    case "changes":
      return saveChanges(job);
    case "follow":
      return comparison!.follow(job.path, tell);
    case "access":
      return compareAccess(job.path);
    case "level":
      return comparison!.level(job.query);
    case "record":
      return comparison!.record(job.key);
    case "records":
      return comparison!.records(job.keys, job.bytesMax);
    case "keys":
      return comparison!.keysIn(job.bounds, job.keysMax);
    case "differences":
      return comparison!.differences(job.bounds, job.keysMax, job.bytesMax);
    case "prove": {
      if (job.isForeign) raiseRevision(snapshot!);
      const file = prove(snapshot!.filename);
      // `prove` built a whole key index. Free that memory before the restore builds its own index in the main thread.
      Bun.gc(true);
      return file;
    }
    case "close":
      comparison?.close();
      return snapshot?.close(true);
  }
}

answerJobs((job: PreviewJob, tell, until) => {
  unwanted = until;
  return perform(job, tell);
});
