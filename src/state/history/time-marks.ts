/**
 * Tracks when revisions were written (etcd does not). At most once per second, a write stores a mark: its revision
 * and the time at which it was proposed. Each mark has a later time than the one before, even if a clock goes back.
 * So a revision can be looked up by time.
 */
import type { Statement } from "bun:sqlite";
import { emptyBytes } from "../../base/bytes";
import type { Revision } from "../../base/ids";
import { DamagedStateError } from "../database/damage";
import type { Journal } from "../database/position";
import { type RowSum, rowChecksum } from "../../base/row-sum";

/** Shortest time between two marks. */
export const markIntervalMs = 1_000;
/** The maximum number of obsolete marks to remove each time a mark is added. This spreads out the cleanup. */
const pruneMax = 8;
const loadPageRows = 5_000;

export class TimeMarks {
  readonly #add: Statement;
  readonly #remove: Statement;
  readonly #removeAfter: Statement;
  readonly #oldest: Statement;
  readonly #newest: Statement;
  readonly #byRevision: Statement;
  readonly #byTime: Statement;
  readonly #next: Statement;
  #lastRevision: Revision = 0;
  #lastMs = 0;

  constructor(private readonly journal: Journal) {
    const { database } = journal;
    this.#add = database.prepare("INSERT INTO time_marks VALUES (?1, ?2, ?3)");
    this.#remove = database.prepare("DELETE FROM time_marks WHERE revision = ?1 RETURNING checksum");
    this.#oldest = database.prepare("SELECT revision FROM time_marks ORDER BY revision LIMIT ?1");
    this.#removeAfter = database.prepare("DELETE FROM time_marks WHERE time_ms > ?1 RETURNING checksum");
    this.#newest = database.prepare(
      "SELECT revision, time_ms FROM time_marks ORDER BY revision DESC LIMIT 1",
    );
    this.#byRevision = database.prepare(
      "SELECT revision, time_ms FROM time_marks WHERE revision <= ?1 ORDER BY revision DESC LIMIT 1",
    );
    this.#byTime = database.prepare(
      "SELECT revision, time_ms FROM time_marks WHERE time_ms <= ?1 ORDER BY time_ms DESC LIMIT 1",
    );
    this.#next = database.prepare(
      "SELECT revision FROM time_marks WHERE revision > ?1 ORDER BY revision LIMIT 1",
    );
  }

  /** Reads the stored marks, verifies their checksums, and adds the checksums to `sum`. Yields after each batch. */
  *load(sum: RowSum): Generator<void, void> {
    const page = this.journal.database.prepare(
      `SELECT revision, time_ms, checksum FROM time_marks WHERE revision > ?1 ORDER BY revision LIMIT ${loadPageRows}`,
    );
    for (;;) {
      const rows = page.values(this.#lastRevision) as [number, number, number][];
      for (const [revision, timeMs, checksum] of rows) {
        if (rowChecksum(emptyBytes, revision, timeMs) !== checksum || timeMs <= this.#lastMs) {
          throw new DamagedStateError(`the timestamp of revision ${revision} does not match its checksum`);
        }
        sum.add(checksum);
        this.#lastRevision = revision;
        this.#lastMs = timeMs;
      }
      if (rows.length < loadPageRows) return;
      yield;
    }
  }

  /** The time of the newest mark, or 0 without marks. */
  get lastMs(): number {
    return this.#lastMs;
  }

  /**
   * Called when the leader's clock, as recorded in log entries, has jumped back to `timeMs`. Removes all later marks.
   * For their revisions, `timeOf` then returns the time of the last remaining mark.
   */
  forgetAfter(timeMs: number): void {
    this.journal.write(32);
    this.journal.scan?.changing("time_marks", "time_ms > ?", timeMs);
    const removed = this.#removeAfter.values(timeMs) as [checksum: number][];
    this.journal.kept?.wrote(() => this.#removeAfter.values(timeMs));
    for (const [checksum] of removed) this.journal.position.rows.subtract(checksum);
    const newest = this.#newest.values()[0] as [Revision, number] | undefined;
    [this.#lastRevision, this.#lastMs] = newest ?? [0, 0];
  }

  /** Call this when an entry that was proposed at `proposedAtMs` has written a revision. */
  written(revision: Revision, proposedAtMs: number, compactedRevision: Revision): void {
    if (proposedAtMs < this.#lastMs + markIntervalMs) return;
    this.add(revision, proposedAtMs);
    this.#prune(compactedRevision);
  }

  /** Adds a mark even within a second of the previous one. A snapshot can have such a mark from a restore. */
  add(revision: Revision, proposedAtMs: number): void {
    if (proposedAtMs <= this.#lastMs) return;
    this.journal.write(32);
    const checksum = this.journal.added(emptyBytes, revision, proposedAtMs);
    this.#add.run(revision, proposedAtMs, checksum);
    this.journal.kept?.wrote(() => this.#add.run(revision, proposedAtMs, checksum));
    this.#lastRevision = revision;
    this.#lastMs = proposedAtMs;
  }

  /**
   * Removes the marks of compacted revisions. Keeps the newest mark at or below `compactedRevision`, because
   * `timeOf(compactedRevision)` needs it.
   */
  #prune(compactedRevision: Revision): void {
    if (compactedRevision < 1) return;
    const oldest = this.#oldest.values(pruneMax + 1) as [number][];
    for (let at = 0; at + 1 < oldest.length && oldest[at + 1]![0] <= compactedRevision; at++) {
      const [revision] = oldest[at]!;
      this.journal.scan?.changing("time_marks", "revision = ?", revision);
      const removed = this.#remove.values(revision)[0] as [number] | undefined;
      if (removed === undefined)
        throw new DamagedStateError(`the timestamp of revision ${revision} is missing`);
      this.journal.kept?.wrote(() => this.#remove.values(revision));
      this.journal.position.rows.subtract(removed[0]);
    }
  }

  /** When a revision was written, to within a second. Undefined if the revision is older than the oldest mark. */
  timeOf(revision: Revision): number | undefined {
    if (revision >= this.#lastRevision) return this.#lastRevision === 0 ? undefined : this.#lastMs;
    this.journal.readOthers();
    return (this.#byRevision.values(revision)[0] as [number, number] | undefined)?.[1];
  }

  /**
   * Returns the revision that was current at `timeMs`, to within a second. Returns undefined if `timeMs` is before
   * the oldest mark.
   */
  revisionAt(timeMs: number): Revision | undefined {
    this.journal.readOthers();
    const mark = this.#byTime.values(timeMs)[0] as [Revision, number] | undefined;
    if (mark === undefined) return undefined;
    const [revision, markedMs] = mark;
    // Writes in the second after a mark get no mark of their own. If `timeMs` is within that second, it is unknown
    // which of them came before `timeMs`. So return the marked revision, which certainly did.
    if (timeMs < markedMs + markIntervalMs) return revision;
    const next = this.#next.values(revision)[0] as [Revision] | undefined;
    return next === undefined ? this.journal.position.revision : next[0] - 1;
  }
}
