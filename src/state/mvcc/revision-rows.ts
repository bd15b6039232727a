/** Accesses the `revisions` table. Its rows are appended, read by sequence number, and removed by compaction. */
import type { Statement } from "bun:sqlite";
import type { Revision } from "../../base/ids";
import { emptyBytes } from "../../base/bytes";
import { DamagedStateError, isDamage } from "../database/damage";
import type { RowValues } from "../database/uncommitted-writes";
import type { Journal } from "../database/position";
import { rowChecksum, RowSum } from "../../base/row-sum";
import { Dictionaries } from "./dictionaries";
import { DictionaryChooser } from "./dictionary-chooser";
import type { RecordArena } from "./record-arena";
import { type LazyRecord, unpack } from "./packed-record";
import { RecordCache } from "./record-cache";
import { type Outline, type RecordAt, recordBytesOf, RowCodec } from "./row-codec";
import type { RowSet } from "./row-set";

/** One stored version of a key. For a tombstone, `record` contains only the key and the mod revision. */
export interface RevisionRow<Record = Uint8Array> {
  readonly sequence: number;
  readonly main: Revision;
  readonly sub: number;
  readonly record: Record;
}

interface PeekedRow extends RecordAt {
  readonly main: Revision;
  readonly sub: number;
  readonly checksum: number;
  readonly storedBytes: number;
}

/** What one call of {@link RevisionRows.convert} has done. */
interface ConvertedRows {
  /** All rows up to this sequence number are converted. */
  readonly reached: number;
  /** The stored sizes of the rewritten rows, before and after. */
  readonly oldBytes: number;
  readonly newBytes: number;
}

/** Notified of each change of a row, and of each commit before it is made. */
export interface RowsListener {
  /** `before` and `after` are the row's checksums, or undefined where it does not exist. */
  changed(sequence: number, before: number | undefined, after: number | undefined): void;
  committing(): void;
}

interface QueuedRow extends RevisionRow {
  /** The record already encoded as an uncompressed, unencrypted row, if available. It saves a copy. */
  readonly plain: Uint8Array | undefined;
}

/** New rows are stored together once there are this many rows or bytes. That takes about a millisecond. */
const queuedRowsMax = 64;
const queuedBytesMax = 128 * 1024;
const columns = "sequence, main, sub, checksum, record";
/** Number of rows fetched by one multi-row query. Such a query is cheaper than one query per row. */
const batchRows = 32;
/** The multi-row query is used only for at least this many rows. Fewer rows are read one by one. */
const batchRowsMin = 4;
/** Byte limit for one page of rows. A row count alone is not enough, because a row can have a megabyte. */
const pageBytesMax = 1024 ** 2;
/** {@link RevisionRows.all} reads pages of this many rows. */
const loadPageRows = 128;

export class RevisionRows {
  /** Set when a read has found damage. Such a read fails, but the member continues. */
  damage: Error | undefined;
  /** The rows that scans must find. Undefined unless the key index is loaded. */
  expected: RowSet | undefined;
  /** The totals of this table alone. Only valid once the key index is loaded. */
  readonly totals = new RowSum();
  listener: RowsListener | undefined;
  readonly dictionaries: Dictionaries;
  readonly chooser: DictionaryChooser;
  readonly codec: RowCodec;
  readonly #cache = new RecordCache();
  /** The newest rows, which are not in the table yet. Their sequence numbers are consecutive. */
  #queued: QueuedRow[] = [];
  #queuedBytes = 0;
  /** Set if storing them has failed. The open transaction is then incomplete, and must never be committed. */
  #failure: unknown;
  #longestBytes = 0;
  /** The mean size of the records in the last page. It is used to estimate how many rows the next page should fetch. */
  #pageRowBytes = 1;
  /** The same for the stored size of the rows that {@link convert} has read last. */
  #convertedRowBytes = 1;
  readonly #one: Statement;
  readonly #many: Statement;
  readonly #page: Statement;
  readonly #pageBytes: Statement;
  readonly #loadPage: Statement;
  readonly #next: Statement;
  readonly #mains: Statement;
  readonly #delete: Statement;
  readonly #insert: Statement;

  constructor(private readonly journal: Journal) {
    this.dictionaries = new Dictionaries(journal);
    this.chooser = new DictionaryChooser(this.dictionaries, (sequence) => this.#readSample(sequence));
    this.codec = new RowCodec(this.dictionaries, this.chooser, journal.sealer, (error) => this.#noted(error));
    const { database } = journal;
    this.#one = database.prepare(`SELECT ${columns} FROM revisions WHERE sequence = ?`);
    // SQLite never reorders a CROSS JOIN, so rows come in the order asked for. All lookups share one cursor, which
    // finds a neighbouring row without searching from the root.
    const wanted = Array.from({ length: batchRows }, () => "(?)").join();
    this.#many = database.prepare(
      `SELECT ${columns} FROM (VALUES ${wanted}) CROSS JOIN revisions ON sequence = column1`,
    );
    this.#page = database.prepare(
      `SELECT ${columns} FROM revisions WHERE sequence > ?1 ORDER BY sequence LIMIT ?2`,
    );
    // This query is cheap: SQLite gets `length(record)` from the row header, without reading the record.
    this.#pageBytes = database.prepare(
      "SELECT total(bytes) FROM (SELECT length(record) AS bytes FROM revisions WHERE sequence > ?1 ORDER BY sequence LIMIT ?2)",
    );
    // Large records are left out and read singly. That limits the page's size without a query that measures it first.
    this.#loadPage = database.prepare(
      `SELECT sequence, main, sub, checksum, iif(length(record) <= ${pageBytesMax / loadPageRows}, record, NULL)
        FROM revisions WHERE sequence > ?1 ORDER BY sequence LIMIT ${loadPageRows}`,
    );
    this.#next = database.prepare(
      "SELECT sequence, main FROM revisions WHERE sequence >= ?1 ORDER BY sequence LIMIT 1",
    );
    this.#mains = database.prepare(
      "SELECT main FROM revisions WHERE sequence >= ?1 ORDER BY sequence LIMIT ?2",
    );
    this.#delete = database.prepare("DELETE FROM revisions WHERE sequence = ?1");
    this.#insert = database.prepare("INSERT INTO revisions VALUES (?1, ?2, ?3, ?4, ?5)");
  }

  /** Stores a record and returns its sequence number. */
  append(main: Revision, sub: number, record: Uint8Array): number {
    const sequence = this.enqueue(main, sub, record);
    this.storeQueued();
    return sequence;
  }

  /**
   * Queues a record for {@link storeQueued}, and returns its sequence number. The row can be read at once, and its bytes
   * must not change. New records are not cached, because few are read soon, and only a full garbage collection frees
   * records evicted from the cache.
   */
  enqueue(main: Revision, sub: number, record: Uint8Array, plain?: Uint8Array): number {
    this.#longestBytes = Math.max(this.#longestBytes, record.length);
    const sequence = this.journal.position.nextSequence++;
    this.journal.write(16);
    // Training is not batched, because the steps for a whole batch would block the event loop.
    if (this.codec.mayCompress(record.length)) this.chooser.train();
    this.#queued.push({ sequence, main, sub, record, plain });
    this.#queuedBytes += record.length;
    if (this.#queued.length >= queuedRowsMax || this.#queuedBytes >= queuedBytesMax) this.storeQueued();
    return sequence;
  }

  /**
   * Encodes and inserts the queued rows. This must precede each commit. Between two requests, the dictionaries
   * and SQLite's code leave the CPU's caches, so each row costs much less in a batch.
   */
  storeQueued(): void {
    if (this.#failure !== undefined) throw this.#failure;
    const queued = this.#queued;
    if (queued.length === 0) return;
    this.#queued = [];
    this.#queuedBytes = 0;
    try {
      const encoded = queued.map((row) =>
        this.codec.encode(row.sequence, row.main, row.sub, row.record, row.plain),
      );
      for (let at = 0; at < queued.length; at++) this.#store(queued[at]!, encoded[at]!);
    } catch (error) {
      throw (this.#failure = error);
    }
  }

  #store({ sequence, main, sub }: QueuedRow, sealed: Uint8Array): void {
    this.journal.write(sealed.length);
    const checksum = this.journal.added(sealed, sequence, main, sub);
    this.journal.append(sequence, main, sub, checksum, sealed);
    this.#changed(sequence, undefined, checksum);
  }

  /** Call this before reading the rows up to `sequence` with SQL. Stores the queued rows if the read needs any. */
  #beginRead(sequence = Infinity): void {
    this.journal.read();
    if (sequence >= this.#firstQueued || this.#failure !== undefined) this.storeQueued();
  }

  get #firstQueued(): number {
    return this.journal.position.nextSequence - this.#queued.length;
  }

  #changed(sequence: number, before: number | undefined, after: number | undefined): void {
    if (before !== undefined) this.totals.subtract(before);
    if (after !== undefined) this.totals.add(after);
    this.listener?.changed(sequence, before, after);
  }

  /** An upper bound for the size of any uncompressed record. It does not shrink when records are removed. */
  get longestBytes(): number {
    return this.#longestBytes;
  }

  /** Call this for each record that is indexed without being read. */
  noteLength(bytes: number): void {
    if (bytes > this.#longestBytes) this.#longestBytes = bytes;
  }

  /** Reads the record of an existing row. The bytes are shared with the cache and must not be changed. */
  read(sequence: number): Uint8Array {
    const cached = this.#cache.get(sequence);
    if (cached !== undefined) return cached;
    const record = unpack(this.#readRow(sequence));
    this.#cache.set(sequence, record);
    return record;
  }

  /** Like {@link read}, but does not add the record to the cache. */
  readOnce(sequence: number): Uint8Array {
    return unpack(this.readLazily(sequence));
  }

  /** Like {@link readOnce}, but does not decompress the value. */
  readLazily(sequence: number): LazyRecord {
    const at = sequence - this.#firstQueued;
    if (at >= 0 && at < this.#queued.length) return this.#queued[at]!.record;
    return this.#cache.get(sequence) ?? this.#readRow(sequence);
  }

  /** Drops a row's record from the cache. */
  evict(sequence: number): void {
    this.#cache.delete(sequence);
  }

  #readRow(sequence: number): LazyRecord {
    this.#beginRead(sequence);
    try {
      return this.#decodeLazily(this.#find(sequence), sequence);
    } catch (error) {
      throw this.#noted(error);
    }
  }

  /** Reads up to `batchRows` rows. */
  #readBatch(sequences: readonly number[]): LazyRecord[] {
    try {
      // The statement takes exactly `batchRows` parameters. Pad with 0, which is not the sequence number of any row.
      const wanted = [...sequences];
      while (wanted.length < batchRows) wanted.push(0);
      const rows = this.#many.values(...wanted) as RowValues[];
      return sequences.map((sequence, at) => this.#decodeLazily(rows[at], sequence));
    } catch (error) {
      throw this.#noted(error);
    }
  }

  /** Verifies a row's sequence number and checksum, and returns its record. */
  #decode(row: RowValues | undefined, expected: number, arena?: RecordArena): Uint8Array {
    verify(row, expected);
    return this.codec.decode(row, arena);
  }

  #decodeLazily(row: RowValues | undefined, expected: number): LazyRecord {
    verify(row, expected);
    return this.codec.decodeLazily(row);
  }

  /**
   * Reads a sample for dictionary training. Returns undefined if the row was removed or is damaged, because the write
   * that triggered the training must not fail over another row.
   */
  #readSample(sequence: number): Uint8Array | undefined {
    try {
      const row = this.#one.values(sequence)[0] as RowValues | undefined;
      return row && this.#decode(row, sequence);
    } catch (error) {
      if (isDamage(this.#noted(error))) return undefined;
      throw error;
    }
  }

  #noted(error: unknown): unknown {
    if (isDamage(error)) this.damage ??= error;
    return error;
  }

  /**
   * Reads the records of existing rows in the given order, and stops when their total size reaches `bytesMax`. It reads
   * at least one record. The returned bytes must not be changed.
   */
  readSome(sequences: readonly number[], bytesMax: number): LazyRecord[] {
    const fitting = this.#longestBytes === 0 ? sequences.length : Math.floor(bytesMax / this.#longestBytes);
    if (sequences.length <= fitting) return this.#readMany(sequences, (record) => record);
    const records: LazyRecord[] = [];
    let bytes = 0;
    for (let at = 0; at < sequences.length && (at === 0 || bytes < bytesMax); at = records.length) {
      const isBatch = batchRows * this.#longestBytes <= bytesMax - bytes;
      const read = isBatch
        ? this.#readMany(sequences.slice(at, at + batchRows), (record) => record)
        : [this.readLazily(sequences[at]!)];
      for (const record of read) {
        records.push(record);
        bytes += record.length;
      }
    }
    return records;
  }

  /**
   * Reads the records of existing rows in the given order. The returned bytes must not be changed. If `keep` is false,
   * the records are not cached. This keeps large ranges from evicting hot records.
   */
  readMany(sequences: readonly number[], keep: boolean): Uint8Array[] {
    return this.#readMany(sequences, keep ? this.#unpackAndCache : unpack);
  }

  readonly #unpackAndCache = (found: LazyRecord, sequence: number): Uint8Array => {
    const record = unpack(found);
    this.#cache.set(sequence, record);
    return record;
  };

  /** `finish` is called for each record that is not in the cache. */
  #readMany<Record>(
    sequences: readonly number[],
    finish: (record: LazyRecord, sequence: number) => Record,
  ): (Record | Uint8Array)[] {
    const records: (Record | Uint8Array)[] = [];
    const missing: number[] = [];
    for (let at = 0; at < sequences.length; at++) {
      const cached = this.#cache.get(sequences[at]!);
      if (cached === undefined) missing.push(at);
      records.push(cached ?? emptyBytes);
    }
    let at = 0;
    if (missing.length >= batchRowsMin) this.#beginRead();
    // After a failed commit, some rows exist only in memory (`journal.lost`) until they are written again. The
    // multi-row query would miss them, so rows are read one by one during that time.
    const batched = this.journal.lost === undefined ? missing.length : 0;
    for (; at + batchRowsMin <= batched; at += batchRows) {
      const places = missing.slice(at, at + batchRows);
      const batch = this.#readBatch(places.map((place) => sequences[place]!));
      for (let i = 0; i < places.length; i++) records[places[i]!] = finish(batch[i]!, sequences[places[i]!]!);
    }
    for (; at < missing.length; at++) {
      const place = missing[at]!;
      records[place] = finish(this.#readRow(sequences[place]!), sequences[place]!);
    }
    return records;
  }

  /**
   * Returns up to `rowsMax` rows after `sequence`, in order. It returns fewer if they have about `bytesMax` bytes, so
   * only an empty result marks the end of the table.
   */
  page(sequence: number, rowsMax: number, bytesMax = pageBytesMax, arena?: RecordArena): RevisionRow[] {
    return this.#readPage(sequence, rowsMax, bytesMax, (row) => this.#decode(row, row[0], arena));
  }

  /** Like {@link page}, but does not decompress the values. */
  pageLazily(sequence: number, rowsMax: number, bytesMax: number): RevisionRow<LazyRecord>[] {
    return this.#readPage(sequence, rowsMax, bytesMax, (row) => this.#decodeLazily(row, row[0]));
  }

  #readPage<Record extends LazyRecord>(
    sequence: number,
    rowsMax: number,
    bytesMax: number,
    decode: (row: RowValues) => Record,
  ): RevisionRow<Record>[] {
    const wantedBytes = Math.min(bytesMax, pageBytesMax);
    const wantedRows = Math.min(rowsMax, Math.ceil(wantedBytes / this.#pageRowBytes));
    this.#beginRead();
    try {
      const rows =
        this.journal.lost === undefined
          ? this.#expect(sequence, this.#pageValues(sequence, wantedRows, pageBytesMax))
          : this.#indexedRows(sequence, wantedRows);
      const page: RevisionRow<Record>[] = [];
      let bytes = 0;
      for (const row of rows) {
        const record = decode(row);
        page.push({ sequence: row[0], main: row[1], sub: row[2], record });
        if ((bytes += record.length) >= wantedBytes) break;
      }
      if (page.length > 0) this.#pageRowBytes = bytes / page.length;
      return page;
    } catch (error) {
      throw this.#noted(error);
    }
  }

  /**
   * Reads the rows after `sequence` one by one, taking their sequence numbers from the key index. The table cannot be
   * scanned while the writes of a failed commit are being redone: the rollback has dropped new rows and restored
   * deleted ones.
   */
  *#indexedRows(sequence: number, rowsMax: number): Generator<RowValues, void> {
    const expected = this.expected!;
    for (
      let next = expected.after(sequence);
      next !== undefined && rowsMax-- > 0;
      next = expected.after(next)
    ) {
      const row = this.#find(next);
      if (row === undefined) throw new DamagedStateError(`row ${next} is missing`);
      yield row;
    }
  }

  /** Also finds a row that a failed commit has rolled back. */
  #find(sequence: number): RowValues | undefined {
    return (this.#one.values(sequence)[0] as RowValues | undefined) ?? this.journal.lost?.row(sequence);
  }

  /**
   * Throws unless `rows` are exactly the rows that follow `sequence` according to the key index. If `rows` is empty,
   * the index must have no further row.
   */
  #expect(sequence: number, rows: readonly RowValues[]): readonly RowValues[] {
    const { expected } = this;
    if (expected === undefined) return rows;
    for (let at = 0; at < Math.max(1, rows.length); at++) {
      const found = rows[at]?.[0] ?? Infinity;
      const wanted = expected.after(at === 0 ? sequence : rows[at - 1]![0]) ?? Infinity;
      if (found > wanted) throw new DamagedStateError(`row ${wanted} is missing`);
      if (found < wanted) throw new DamagedStateError(`deleted row ${found} has reappeared`);
    }
    return rows;
  }

  #pageValues(sequence: number, rowsMax: number, bytesMax: number): RowValues[] {
    let rows = rowsMax;
    // The longest record is known once the key index is loaded.
    const fitting = this.expected === undefined ? 1 : Math.max(1, bytesMax / this.#longestBytes);
    while (rows > fitting && (this.#pageBytes.values(sequence, rows) as [[number]])[0][0] > bytesMax)
      rows >>= 1;
    return this.#page.values(sequence, rows) as RowValues[];
  }

  /** Reads and verifies all rows in order, to rebuild the key index. Decompresses no values. */
  *all(): Generator<RevisionRow & Outline & { readonly checksum: number }> {
    for (let last = 0; ;) {
      const rows = this.#loadPage.values(last) as RowValues[];
      for (const found of rows) {
        const sequence = found[0];
        const row = found[4] === null ? (this.#one.values(sequence)[0] as RowValues | undefined) : found;
        verify(row, sequence);
        const { 1: main, 2: sub, 3: checksum } = row;
        const { record, start, bytes } = this.codec.outline(row);
        this.#longestBytes = Math.max(this.#longestBytes, bytes);
        yield { sequence, main, sub, checksum, record, start, bytes };
        last = sequence;
      }
      if (rows.length === 0) return;
    }
  }

  /**
   * Sequence number of the first row whose main revision is at least `main`. Undefined when there is none.
   */
  firstFrom(main: Revision): number | undefined {
    this.#beginRead();
    try {
      const first = this.#search(main);
      // The binary search does not verify checksums and does not notice missing rows. If either has misled it, checking
      // the row just before its result detects that.
      const before = this.expected?.before(first ?? this.journal.position.nextSequence);
      if (before === undefined) return first;
      const row = this.#find(before);
      verify(row, before);
      if (row[1] >= main) throw new DamagedStateError(`the rows before row ${before} are out of order`);
      return first;
    } catch (error) {
      throw this.#noted(error);
    }
  }

  #search(main: Revision): number | undefined {
    // Sequence numbers and main revisions rise together, so a binary search finds the row. Sequence numbers
    // may have gaps.
    let low = 1;
    let high = this.journal.position.nextSequence;
    while (low < high) {
      const middle = Math.floor((low + high) / 2);
      const row = this.#next.values(middle)[0] as [number, number] | undefined;
      if (row === undefined || row[0] >= high) high = middle;
      else if (row[1] < main) low = row[0] + 1;
      else high = middle;
    }
    const found = this.#next.values(low)[0] as [number, number] | undefined;
    return found?.[0] ?? this.journal.lost?.firstFrom(main);
  }

  /** Returns the main revision of each row with `from <= main < to`, in order. Stops after `rowsMax` rows. */
  revisionsIn(from: Revision, to: Revision, rowsMax: number): Revision[] {
    const first = this.firstFrom(from);
    if (first === undefined) return [];
    for (let rows = Math.min(rowsMax, 16); ; rows = Math.min(rowsMax, rows * 8)) {
      const found = (this.#mains.values(first, rows) as [Revision][]).flat().filter((main) => main < to);
      if (found.length < rows || rows === rowsMax) return found;
    }
  }

  /**
   * Rewrites the rows in (`after`, `last`] whose compression or encryption differs from that of new rows. Examines at
   * most `rowsMax` rows, and about `bytesMax` uncompressed bytes.
   */
  convert(after: number, last: number, rowsMax: number, bytesMax: number): ConvertedRows {
    this.#beginRead();
    const replaced: [old: RowValues, stored: Uint8Array][] = [];
    let [reached, bytes, oldBytes, newBytes] = [after, 0, 0, 0];
    try {
      const wantedRows = Math.min(rowsMax, Math.ceil(bytesMax / this.#convertedRowBytes));
      const rows = this.#pageValues(after, wantedRows, Math.max(bytesMax, pageBytesMax)).filter(
        (row) => row[0] <= last,
      );
      if (rows.length === 0) reached = last;
      else this.#convertedRowBytes = rows.reduce((sum, row) => sum + row[4].length, 0) / rows.length;
      for (const row of rows) {
        reached = row[0];
        verify(row, reached);
        const stored = this.codec.convert(row);
        if (stored === undefined) continue;
        replaced.push([row, stored]);
        oldBytes += row[4].length;
        newBytes += stored.length;
        if ((bytes += recordBytesOf(stored)) >= bytesMax) break;
      }
    } catch (error) {
      throw this.#noted(error);
    }
    if (replaced.length > 0) this.#replace(replaced);
    return { reached, oldBytes, newBytes };
  }

  /**
   * Replaces the stored bytes of rows with a new encoding of the same records. Updates their checksums and the totals.
   */
  #replace(replaced: readonly [old: RowValues, stored: Uint8Array][]): void {
    const journal = this.journal;
    const rows = replaced.map(([[sequence, main, sub, checksum], stored]): RowValues => {
      journal.write(stored.length + 16);
      journal.position.rows.subtract(checksum);
      const newChecksum = journal.added(stored, sequence, main, sub);
      this.#changed(sequence, checksum, newChecksum);
      return [sequence, main, sub, newChecksum, stored];
    });
    // Delete and reinsert the rows. If an UPDATE made them smaller, SQLite would leave their pages partly empty.
    const write = (): void => {
      for (const row of rows) this.#delete.run(row[0]);
      for (const row of rows) this.#insert.run(...row);
    };
    write();
    // After a failed commit, this write is redone as one step, in order with the row removals. Until then, readers see
    // the old encoding of these rows.
    journal.kept?.removed(write);
  }

  /**
   * Reads an existing row, bypassing the cache. The value may be omitted if the row's revision is at most
   * `valuesAfter`.
   */
  peek(sequence: number, valuesAfter: Revision, arena: RecordArena): PeekedRow {
    this.#beginRead(sequence);
    try {
      const row = this.#one.values(sequence)[0] as RowValues | undefined;
      verify(row, sequence);
      const { record, start } =
        row[1] > valuesAfter ? { record: this.codec.decode(row, arena), start: 0 } : this.codec.outline(row);
      return { main: row[1], sub: row[2], checksum: row[3], storedBytes: row[4].length, record, start };
    } catch (error) {
      throw this.#noted(error);
    }
  }

  /** Removes a row for good. `checksum` is the one that {@link peek} has just returned. */
  remove(sequence: number, checksum: number): void {
    this.journal.write(16);
    this.#delete.run(sequence);
    if (this.journal.kept !== undefined) this.#keepRemoval(sequence);
    this.journal.position.rows.subtract(checksum);
    this.#changed(sequence, checksum, undefined);
  }

  /**
   * Remembers a removal, to redo it after a failed commit. This is a separate method because it creates a closure.
   * Inside {@link remove}, the closure would cost an allocation on every call, even when it is not needed.
   */
  #keepRemoval(sequence: number): void {
    this.journal.kept?.removed(() => this.#delete.run(sequence));
  }
}

function verify(row: RowValues | undefined, expected: number): asserts row is RowValues {
  if (row === undefined) throw new DamagedStateError(`row ${expected} is missing`);
  // An array pattern would go through an iterator, which is slower.
  const { 0: sequence, 1: main, 2: sub, 3: checksum, 4: sealed } = row;
  if (sequence !== expected || rowChecksum(sealed, sequence, main, sub) !== checksum) {
    throw new DamagedStateError(`row ${expected} does not match its checksum`);
  }
}
