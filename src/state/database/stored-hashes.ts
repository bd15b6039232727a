/**
 * Hashes each replicated table and kind as of one applied index, in slices, while later entries are applied.
 *
 * A scan may take hours, so it holds neither a transaction nor a pin. Instead, each hash is a sum over rows. When a row
 * changes that the scan has not reached, the old row is added and the new one is subtracted.
 */
import { emptyBytes } from "../../base/bytes";
import { rowChecksum, RowSum } from "../../base/row-sum";
import { blockRevisions, writerBlockKind } from "../history/writers";
import { parseRecord, RecordFields } from "../mvcc/record";
import { RecordArena } from "../mvcc/record-arena";
import type { RevisionRow } from "../mvcc/revision-rows";
import type { Generation } from "./generation";
import { labelOf } from "./kinds";
import type { Journal, RowScan } from "./position";
import { type HashContext, replicatedParts, rowHashers, type RowTable } from "./stored-tables";

/** A hash for each of `replicatedParts()`. */
export type StoredHashes = Readonly<Record<string, string>>;

/** The rows of a table with ids in (`after`, `last`] are still to be read. */
interface Unread {
  after: number;
  readonly last: number;
}

type Row = { readonly row: number; readonly checksum: number } & Record<string, number | string | Uint8Array>;
type Selection = Parameters<RowScan["changing"]>;

const sliceBytesMax = 256 * 1024;
/** Finding the writers of a sparse history takes one read of a block for each row. This limits those reads in a slice. */
const sliceRevisionsMax = 16_384;

export class StoredScan implements RowScan {
  readonly #context: HashContext;
  readonly #sums: Map<string, RowSum>;
  readonly #keySum: RowSum;
  readonly #writerSum: RowSum;
  readonly #unread = new Map<string, Unread>();
  readonly #versions: Unread;
  /** The totals of the stored checksums. They reveal a write that was not reported, which would cause a false alarm. */
  readonly #expected: RowSum;
  readonly #found: RowSum;
  readonly #writerHashOf: (revision: number) => number | undefined;
  readonly #fields = new RecordFields();
  /** The rows of the last reported change. Their new form has not been subtracted yet. */
  #changed: Selection | undefined;
  #failure: unknown;

  constructor(private readonly state: Generation) {
    const { journal, database, store, timeMs } = state;
    const { revision, compactedRevision, nextSequence, rows } = journal.position;
    this.#sums = new Map(replicatedParts(state.cluster.featureLevel).map((part) => [part, new RowSum()]));
    this.#keySum = this.#sums.get("revisions")!;
    this.#writerSum = this.#sums.get(labelOf(writerBlockKind))!;
    journal.readOthers();
    const comparedFrom = state.writers.comparedFrom.get() ?? Infinity;
    this.#context = {
      compactedRevision,
      comparedFrom,
      timeMs,
      sealer: journal.sealer,
      settings: state.settings.rows,
    };
    this.#versions = { after: 0, last: nextSequence - 1 };
    this.#expected = rows.copy();
    this.#found = store.rows.totals.copy();
    this.#writerHashOf = state.writers.hasher();
    this.#sums.get("position")!.add(rowChecksum(emptyBytes, revision, compactedRevision));
    for (const table of Object.keys(rowHashers)) {
      using last = database.prepare(`SELECT max(rowid) FROM ${table}`);
      this.#unread.set(table, { after: 0, last: Number(last.values()[0]![0]) });
    }
    // These tables are small, and their changes are not reported.
    for (const table of ["members", "alarms"])
      while (this.#unread.has(table)) this.#readRows(table, Infinity);
    journal.scan = this;
  }

  /** Reads up to `rowsMax` rows. Returns the hashes once all are read. Throws if the state was replaced or is damaged. */
  next(rowsMax: number): StoredHashes | undefined {
    const { journal } = this.state;
    if (journal.scan !== this) throw this.#failure ?? new Error("the scan was canceled");
    journal.read();
    if (journal.isRedoingWrites) throw new Error("the last commit is waiting for disk space");
    this.#subtractChanged();
    const [table] = this.#unread.keys();
    if (table !== undefined) return void this.#readRows(table, rowsMax);
    if (!this.#found.equals(this.#expected)) throw new Error("the scanned rows do not match their checksum");
    if (!this.#readVersions(rowsMax)) return undefined;
    this.close();
    return hashesOf(this.#sums);
  }

  close(): void {
    if (this.state.journal.scan === this) this.state.journal.scan = undefined;
  }

  changing(...selection: Selection): void {
    if (!this.#unread.has(selection[0])) return;
    this.#duringWrite(() => {
      this.#subtractChanged();
      this.#countUnread(selection, "add");
      this.#changed = selection;
    });
  }

  removing(sequence: number): void {
    if (sequence <= this.#versions.after || sequence > this.#versions.last) return;
    this.#duringWrite(() => {
      const { main, sub, record } = this.state.store.rows.peek(sequence, 0, new RecordArena());
      this.#addVersion({ sequence, main, sub, record });
    });
  }

  /** An error must end the scan, not the write. */
  #duringWrite(work: () => void): void {
    try {
      work();
    } catch (error) {
      this.#failure = error;
      this.close();
    }
  }

  #subtractChanged(): void {
    if (this.#changed !== undefined) this.#countUnread(this.#changed, "subtract");
    this.#changed = undefined;
  }

  #countUnread([table, condition, value]: Selection, sign: "add" | "subtract"): void {
    const { after, last } = this.#unread.get(table)!;
    const rows = this.state.database.query<Row, [typeof value]>(
      `SELECT rowid AS row, * FROM ${table} WHERE ${condition}`,
    );
    for (const row of rows.all(value)) if (row.row > after && row.row <= last) this.#count(table, row, sign);
  }

  #count(table: string, row: Row, sign: "add" | "subtract"): void {
    this.#found[sign](row.checksum);
    const hashed = rowHashers[table as RowTable](row as never, this.#context);
    if (hashed !== undefined) this.#sums.get(hashed[0])?.[sign](hashed[1]);
  }

  #readRows(table: string, rowsMax: number): void {
    const unread = this.#unread.get(table)!;
    using page = this.state.database.prepare<Row, [number, number]>(
      `SELECT rowid AS row, * FROM ${table} WHERE rowid > ?1 AND rowid <= ?2 ORDER BY rowid`,
    );
    let [rows, bytes] = [0, 0];
    for (const row of page.iterate(unread.after, unread.last)) {
      this.#count(table, row, "add");
      unread.after = row.row;
      for (const cell of Object.values(row)) if (typeof cell !== "number") bytes += cell.length;
      if (++rows >= rowsMax || bytes >= sliceBytesMax) return;
    }
    this.#unread.delete(table);
  }

  /** Returns true when no version is left. */
  #readVersions(rowsMax: number): boolean {
    const unread = this.#versions;
    const page = this.state.store.rows.page(unread.after, rowsMax, sliceBytesMax, new RecordArena());
    let [revisions, previous] = [0, 0];
    for (const row of page) {
      if (row.sequence > unread.last) return true;
      this.#addVersion(row);
      unread.after = row.sequence;
      revisions += Math.min(row.main - previous, blockRevisions);
      previous = row.main;
      if (revisions >= sliceRevisionsMax) break;
    }
    return page.length === 0;
  }

  #addVersion({ sequence, main, sub, record }: RevisionRow): void {
    const { compactedRevision, comparedFrom } = this.#context;
    if (main <= compactedRevision) {
      // A key loses its oldest version first, so later compactions do not change this test for a row that still exists.
      const { keyStart, keyEnd } = parseRecord(record, this.#fields);
      const key = Buffer.prototype.latin1Slice.call(record, keyStart, keyEnd);
      if (this.state.store.index.find(key)?.sequenceAt(compactedRevision) !== sequence) return;
    }
    this.#keySum.add(rowChecksum(record, main, sub));
    const writer = main < comparedFrom ? undefined : this.#writerHashOf(main);
    if (writer !== undefined) this.#writerSum.add(rowChecksum(emptyBytes, main, writer));
  }
}

/**
 * Hashes a database whose state is not loaded, without yielding. Call this inside a transaction. Leaves out the
 * position, the key versions and their writers, and every part that has no rows.
 */
export function hashTables(
  { database, position, sealer }: Journal,
  settings: HashContext["settings"],
): StoredHashes {
  const context = {
    compactedRevision: position.compactedRevision,
    comparedFrom: 0,
    timeMs: -Infinity,
    sealer,
    settings,
  };
  const sums = new Map<string, RowSum>();
  for (const [table, hashRow] of Object.entries(rowHashers)) {
    using rows = database.prepare<never, []>(`SELECT * FROM ${table}`);
    for (const row of rows.iterate()) {
      const [part, hash = 0] = hashRow(row, context) ?? [];
      if (part === undefined) continue;
      if (!sums.has(part)) sums.set(part, new RowSum());
      sums.get(part)!.add(hash);
    }
  }
  return hashesOf(sums);
}

function hashesOf(sums: ReadonlyMap<string, RowSum>): StoredHashes {
  return Object.fromEntries([...sums].map(([part, { count, sum, mix }]) => [part, `${count}-${sum}-${mix}`]));
}

/** The tables and kinds whose hashes are not the same in all of `hashes`. */
export function differingParts(...hashes: readonly StoredHashes[]): string[] {
  const parts = [...new Set(hashes.flatMap((one) => Object.keys(one)))];
  return parts.filter((part) => hashes.some((other) => other[part] !== hashes[0]![part]));
}
