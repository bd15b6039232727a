/**
 * When revisions were written, which etcd does not store. The first write of each second stores a mark with
 * its revision and the time at which it was proposed. The times of marks always rise, whatever the clocks do,
 * so that revisions can be found by time.
 */
import type { Statement } from "bun:sqlite";
import type { Revision } from "../ids";
import { DamagedStateError } from "./damage";
import type { Journal } from "./position";
import { type RowSum, rowChecksum } from "../row-sum";

/** Shortest time between two marks. */
const markIntervalMs = 1_000;
/** Each new mark removes up to this many marks of compacted revisions, which spreads out the cleanup. */
const pruneMax = 8;
const loadPageRows = 5_000;
const noBytes = new Uint8Array(0);

export class TimeMarks {
  readonly #journal: Journal;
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

  constructor(journal: Journal) {
    this.#journal = journal;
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

  /** Reads the stored marks, checks them and adds them to `sum`. Yields between pages. */
  *load(sum: RowSum): Generator<void, void> {
    const page = this.#journal.database.prepare(
      `SELECT revision, time_ms, checksum FROM time_marks WHERE revision > ?1 ORDER BY revision LIMIT ${loadPageRows}`,
    );
    for (;;) {
      const rows = page.values(this.#lastRevision) as [number, number, number][];
      for (const [revision, timeMs, checksum] of rows) {
        if (checksumOf(revision, timeMs) !== checksum || timeMs <= this.#lastMs) {
          throw new DamagedStateError(`the time of revision ${revision} is not what was written`);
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
   * Removes the marks after `timeMs`, when the replicated clock is set back. Their revisions then get the time of the
   * last remaining mark.
   */
  forgetAfter(timeMs: number): void {
    this.#journal.write(32);
    const removed = this.#removeAfter.values(timeMs) as [checksum: number][];
    this.#journal.kept?.wrote(() => this.#removeAfter.values(timeMs));
    for (const [checksum] of removed) this.#journal.position.rows.subtract(checksum);
    const newest = this.#newest.values()[0] as [Revision, number] | undefined;
    [this.#lastRevision, this.#lastMs] = newest ?? [0, 0];
  }

  /** Call this when an entry that was proposed at `proposedAtMs` has written a revision. */
  written(revision: Revision, proposedAtMs: number, compactedRevision: Revision): void {
    if (proposedAtMs < this.#lastMs + markIntervalMs) return;
    this.#journal.write(32);
    const checksum = this.#journal.added(noBytes, revision, proposedAtMs);
    this.#add.run(revision, proposedAtMs, checksum);
    this.#journal.kept?.wrote(() => this.#add.run(revision, proposedAtMs, checksum));
    this.#lastRevision = revision;
    this.#lastMs = proposedAtMs;
    this.#prune(compactedRevision);
  }

  /**
   * Removes old marks. The newest one at or below the compacted revision stays, because it gives that
   * revision's time.
   */
  #prune(compactedRevision: Revision): void {
    if (compactedRevision < 1) return;
    const oldest = this.#oldest.values(pruneMax + 1) as [number][];
    for (let at = 0; at + 1 < oldest.length && oldest[at + 1]![0] <= compactedRevision; at++) {
      const [revision] = oldest[at]!;
      const removed = this.#remove.values(revision)[0] as [number] | undefined;
      if (removed === undefined) throw new DamagedStateError(`the time of revision ${revision} is missing`);
      this.#journal.kept?.wrote(() => this.#remove.values(revision));
      this.#journal.position.rows.subtract(removed[0]);
    }
  }

  /** When a revision was written, to within a second. Undefined when no mark is that old. */
  timeOf(revision: Revision): number | undefined {
    if (revision >= this.#lastRevision) return this.#lastRevision === 0 ? undefined : this.#lastMs;
    this.#journal.readOthers();
    return (this.#byRevision.values(revision)[0] as [number, number] | undefined)?.[1];
  }

  /**
   * The newest revision written up to a time, to within a second; `newest` is the store's revision. Undefined
   * for a time before all marks.
   */
  revisionAt(timeMs: number, newest: Revision): Revision | undefined {
    this.#journal.readOthers();
    const mark = this.#byTime.values(timeMs)[0] as [Revision, number] | undefined;
    if (mark === undefined) return undefined;
    const [revision, markedMs] = mark;
    // Revisions written after the mark, but in the same second, may be later than the given time. They are
    // left out.
    if (timeMs < markedMs + markIntervalMs) return revision;
    const next = this.#next.values(revision)[0] as [Revision] | undefined;
    return next === undefined ? newest : next[0] - 1;
  }
}

function checksumOf(revision: Revision, timeMs: number): number {
  return rowChecksum(noBytes, revision, timeMs);
}
