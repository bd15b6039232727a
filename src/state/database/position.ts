/** `Position` holds the applied index and revisions. `Journal` commits them in one SQLite transaction with the data. */
import type { Database, Statement } from "bun:sqlite";
import { assert } from "../../base/assert";
import { emptyBytes } from "../../base/bytes";
import { refuse } from "../../base/errors";
import type { LogIndex, Revision, Term } from "../../base/ids";
import { DamagedStateError } from "./damage";
import { Sealer } from "./sealer";
import { UncommittedWrites } from "./uncommitted-writes";
import { RowSum, rowChecksum } from "../../base/row-sum";

/** How far the state machine has got with applying and compacting. Stored as the only row of the `position` table. */
class Position {
  appliedIndex: LogIndex = 0;
  appliedTerm: Term = 0;
  revision: Revision = 1;
  /** -1 before the first compaction, as in etcd. */
  compactedRevision: Revision = -1;
  /** Sequence number of the last row in `revisions` that physical compaction has processed. */
  sweptSequence = 0;
  /** The last compacted revision for which physical compaction is finished. */
  sweptRevision: Revision = -1;
  nextSequence = 1;
  readonly rows = new RowSum();

  checksum(): number {
    const numbers = Float64Array.of(
      this.sweptSequence,
      this.sweptRevision,
      this.nextSequence,
      this.rows.count,
      this.rows.sum,
      this.rows.mix,
    );
    return rowChecksum(
      new Uint8Array(numbers.buffer),
      this.appliedIndex,
      this.appliedTerm,
      this.revision,
      this.compactedRevision,
    );
  }
}

type PositionRow = [number, number, number, number, number, number, number, number, number, number, number];

/** Whether the error of a commit means that the disk has no space now. */
export type IsDiskFullError = (error: unknown) => boolean;

/** A scan that must see the rows as they were when it started (`stored-hashes.ts`). */
export interface RowScan {
  /** Call this before inserting, updating or deleting the rows that `condition` selects with the parameter `value`. */
  changing(table: string, condition: string, value: string | number | Uint8Array): void;
  /** Call this before removing a key version. */
  removing(sequence: number): void;
}

type Progress =
  "unflushedBytes" | "commits" | "flushedIndex" | "flushable" | "commitRefused" | "isRedoingWrites";
export type JournalReader = Readonly<Pick<Journal, Progress | "sealer">>;

/**
 * Keeps one SQLite transaction open, from the first read or write until `commit`. Each commit also saves `position`.
 * After a crash, uncommitted writes are replayed from the Raft log. Reads share the transaction for speed: a row lookup
 * takes 0.6 µs, compared with 4 µs in a separate transaction.
 *
 * If a commit fails on a full disk, SQLite rolls back the whole transaction. To recover from this, the journal keeps a
 * copy of the writes in memory while `careful` is set. `redoWrites` then redoes them in a new transaction.
 */
export class Journal {
  readonly position = new Position();
  readonly sealer: Sealer;
  scan: RowScan | undefined;
  /** Called before each commit, to insert the rows that are still queued in memory. */
  beforeCommit: (() => void) | undefined;
  /** About how many bytes the open transaction has written, including pages that it has rewritten. */
  unflushedBytes = 0;
  /** The last applied entry that is committed to the database. */
  flushedIndex: LogIndex = 0;
  /** Number of commits that have written something since the database was opened. */
  commits = 0;
  /** While true, reads leave no transaction open, so that a checkpoint can restart SQLite's WAL. */
  endsTransactionAfterRead = false;
  /** Whether transactions keep a copy of their writes in memory, to redo them if the commit fails on a full disk. */
  careful = false;
  /** True if the last commit failed because the disk was full. The changes are kept in an open transaction. */
  commitRefused = false;
  /** The in-memory copy of the open transaction's writes. Undefined unless `careful` is set. */
  #kept: UncommittedWrites | undefined;
  /**
   * `#changedBefore` is SQLite's `total_changes()` at the start of the transaction. `#lostRows` counts the row changes
   * that a failed commit rolled back. `redoWrites` uses both to verify that it has redone every write.
   */
  #changedBefore = 0;
  #lostRows = 0;
  #spills = true;
  #state: "closed" | "reading" | "writing" | "writing again" = "closed";
  readonly #beginRead: Statement;
  readonly #endRead: Statement;
  readonly #beginWrite: Statement;
  readonly #commit: Statement;
  readonly #save: Statement;
  readonly #append: Statement;
  #retired = false;
  /** The database's format number as committed, and as the next commit must leave it. */
  #committedFormat: number;
  #format: number;

  constructor(readonly database: Database) {
    this.#beginRead = database.prepare("BEGIN");
    this.#beginWrite = database.prepare("BEGIN IMMEDIATE");
    this.#endRead = database.prepare("END");
    this.#commit = database.prepare("COMMIT");
    this.#save = database.prepare(
      `INSERT INTO position VALUES (1, ?1, ?2, ?3, ?4, ?5, ?6, ?7, ?8, ?9, ?10, ?11) ON CONFLICT (id) DO UPDATE SET
        applied_index = ?1, applied_term = ?2, revision = ?3, compacted_revision = ?4, swept_sequence = ?5,
        swept_revision = ?6, next_sequence = ?7, row_count = ?8, row_sum = ?9, row_mix = ?10, checksum = ?11`,
    );
    this.#append = database.prepare("INSERT INTO revisions VALUES (?1, ?2, ?3, ?4, ?5)");
    this.#committedFormat = Number(database.query("PRAGMA user_version").values()[0]![0]);
    this.#format = this.#committedFormat;
    this.sealer = new Sealer(this, !this.#load());
  }

  /** The database's format number, including a raise that is not yet committed. */
  get format(): number {
    return this.#format;
  }

  /** Raises the database's format number in the next commit. A lower number changes nothing. */
  raiseFormat(format: number): void {
    this.#format = Math.max(this.#format, format);
  }

  /** Forces the next commit to rewrite the format number, which modifies the database's first page. */
  rewriteFormat(): void {
    this.#committedFormat = -1;
  }

  /** Returns false for a new database. */
  #load(): boolean {
    const row = this.database
      .prepare<unknown, []>(
        `SELECT applied_index, applied_term, revision, compacted_revision, swept_sequence, swept_revision,
          next_sequence, row_count, row_sum, row_mix, checksum FROM position WHERE id = 1`,
      )
      .values()[0] as PositionRow | undefined;
    if (row === undefined) return false;
    const at = this.position;
    [at.appliedIndex, at.appliedTerm, at.revision, at.compactedRevision, at.sweptSequence, at.sweptRevision] =
      row;
    at.nextSequence = row[6];
    at.rows.count = row[7];
    at.rows.sum = row[8];
    at.rows.mix = row[9];
    if (at.checksum() !== row[10])
      throw new DamagedStateError("the row that stores the applied index does not match its checksum");
    this.flushedIndex = at.appliedIndex;
    return true;
  }

  /** True when a transaction is open, even if it has only read. */
  get open(): boolean {
    return this.#state !== "closed";
  }

  /** True if a commit would write anything, even if only database pages that a vacuum has moved. */
  get writes(): boolean {
    return (
      this.#state === "writing" ||
      this.flushedIndex !== this.position.appliedIndex ||
      this.#format !== this.#committedFormat
    );
  }

  /** Call this before reading rows. */
  read(): void {
    if (this.#retired) throw refuse("timeout");
    if (this.#state !== "closed" || this.endsTransactionAfterRead) return;
    this.#beginRead.run();
    this.#state = "reading";
  }

  /**
   * Call this before reading any table other than `revisions`. Throws if a failed commit has rolled back writes to such
   * a table and they are not redone yet. `revisions` stays readable, because {@link lost} supplies its missing rows.
   */
  readOthers(): void {
    if (this.lost?.othersAreBack === false) throw refuse("timeout");
    this.read();
  }

  /** Call this before closing the database. Rolls back the open transaction and makes all further reads fail. */
  retire(): void {
    this.#retired = true;
    if (this.database.inTransaction) this.database.run("ROLLBACK");
    this.#state = "closed";
  }

  /**
   * Call this before writing a row. Begins a write transaction if there is none. Otherwise asserts that SQLite has not
   * rolled the transaction back, as it does after some errors. Without this check, later writes could be committed
   * without the earlier ones.
   */
  write(bytes: number): void {
    if (this.#state !== "writing") this.#begin();
    else
      assert(
        this.database.inTransaction,
        "SQLite rolled back the open transaction; it must be replayed from the log",
      );
    this.unflushedBytes += bytes;
  }

  #begin(): void {
    const { careful, database } = this;
    assert(this.#state !== "writing again", "the writes of a failed commit must be redone first");
    if (this.#spills === careful) {
      // While `careful` is set, only the commit may fail on a full disk. So `cache_spill` must be off, because it lets
      // any statement write pages to disk. The pragma only takes effect outside a transaction.
      if (this.#state === "reading") this.#endRead.run();
      this.#state = "closed";
      database.run(`PRAGMA cache_spill = ${careful ? "OFF" : "ON"}`);
      this.#spills = !careful;
    }
    if (this.#state === "closed") this.#beginWrite.run();
    else assert(database.inTransaction, "SQLite rolled back the open read transaction");
    this.#state = "writing";
    this.#kept = careful ? new UncommittedWrites() : undefined;
    if (careful) this.#changedBefore = this.#changedRows();
  }

  /**
   * Appends a row to `revisions`. Its sequence number must be the highest so far. Call {@link write} before.
   */
  append(sequence: number, main: Revision, sub: number, checksum: number, sealed: Uint8Array): void {
    this.#append.run(sequence, main, sub, checksum, sealed);
    if (this.#kept !== undefined) this.#kept.appended([sequence, main, sub, checksum, sealed]);
  }

  /**
   * The in-memory copy of the transaction's writes, from which they are redone after a failed commit. Callers must add
   * each of their writes to it, except those made with {@link append}. Undefined unless `careful` is set.
   */
  get kept(): Pick<UncommittedWrites, "wrote" | "removed"> | undefined {
    return this.#kept;
  }

  /**
   * True while the writes of a failed SQLite commit are being redone. Applying entries and physical compaction must
   * pause meanwhile.
   */
  get isRedoingWrites(): boolean {
    return this.lost !== undefined;
  }
  /** True if `StateMachine.flush` has changes to commit or a read transaction to end. */
  get flushable(): boolean {
    return this.open || this.flushedIndex !== this.position.appliedIndex;
  }

  /** The writes that a failed commit has rolled back. Undefined once {@link redoWrites} has redone them all. */
  get lost(): UncommittedWrites | undefined {
    return this.#state === "writing again" ? this.#kept : undefined;
  }

  #changedRows(): number {
    return (this.database.query("SELECT total_changes()").values() as [[number]])[0][0];
  }

  /**
   * Commits the open transaction, even if only `position` has changed. `isRefusal` must tell whether an error means a
   * full disk. If the disk is full and `careful` is set, this method does not throw. It sets `refused` and begins a new
   * transaction, in which the caller must redo the writes with {@link redoWrites}.
   */
  commit(isRefusal: IsDiskFullError = () => false): void {
    const at = this.position;
    this.beforeCommit?.();
    if (!this.writes) {
      if (this.#state === "reading") this.#endRead.run();
      this.#state = "closed";
      return;
    }
    this.write(0);
    assert(at.appliedIndex >= this.flushedIndex, "the applied index must not decrease");
    if (this.#format !== this.#committedFormat) this.database.run(`PRAGMA user_version = ${this.#format}`);
    this.#save.run(
      at.appliedIndex,
      at.appliedTerm,
      at.revision,
      at.compactedRevision,
      at.sweptSequence,
      at.sweptRevision,
      at.nextSequence,
      at.rows.count,
      at.rows.sum,
      at.rows.mix,
      at.checksum(),
    );
    try {
      this.#commit.run();
    } catch (error) {
      if (this.#kept === undefined || !isRefusal(error)) throw error;
      this.commitRefused = true;
      return this.#beginAgain(this.#kept);
    }
    this.#state = "closed";
    this.#kept = undefined;
    this.commitRefused = false;
    this.unflushedBytes = 0;
    this.commits++;
    this.#committedFormat = this.#format;
    this.flushedIndex = at.appliedIndex;
  }

  #beginAgain(kept: UncommittedWrites): void {
    // Do not count the update of the `position` table. The next commit redoes that update, not `redoWrites`.
    this.#lostRows = this.#changedRows() - this.#changedBefore - 1;
    if (this.database.inTransaction) this.database.run("ROLLBACK");
    this.#beginWrite.run();
    this.#changedBefore = this.#changedRows();
    kept.lost();
    this.#state = "writing again";
  }

  /** Redoes up to `statementsMax` writes that a failed commit rolled back. Returns true once all are redone. */
  redoWrites(statementsMax: number): boolean {
    const { lost } = this;
    if (lost === undefined) return true;
    assert(
      this.database.inTransaction,
      "SQLite rolled back the open transaction; it must be replayed from the log",
    );
    if (!lost.redoWrites(statementsMax, (row) => this.#append.run(...row))) return false;
    const again = this.#changedRows() - this.#changedBefore;
    assert(
      again === this.#lostRows,
      () =>
        `rewrote ${again} rows after a failed commit, expected ${this.#lostRows}; the rows must be ` +
        "replayed from the log",
    );
    this.#state = "writing";
    return true;
  }

  /** Computes the checksum of a new database row, adds it to the total in `position.rows`, and returns it. */
  added(bytes: Uint8Array = emptyBytes, a = 0, b = 0, c = 0, d = 0): number {
    const checksum = rowChecksum(bytes, a, b, c, d);
    this.position.rows.add(checksum);
    return checksum;
  }
}
