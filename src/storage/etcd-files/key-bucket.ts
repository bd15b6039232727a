/**
 * Presents the `revisions` table as etcd's bucket "key". It needs no long read transaction: the caller keeps
 * compaction from removing rows, and conversion from rewriting them.
 */
import type { Statement } from "bun:sqlite";
import { emptyBytes } from "../../base/bytes";
import type { Revision } from "../../base/ids";
import { rowChecksum } from "../../base/row-sum";
import { DamagedStateError } from "../../state/database/damage";
import type { RowValues } from "../../state/database/uncommitted-writes";
import { PackedRecord } from "../../state/mvcc/packed-record";
import { parseRecord, RecordFields } from "../../state/mvcc/record";
import { RevisionRows } from "../../state/mvcc/revision-rows";
import { type RecordAt, recordBytesSql, type RowCodec } from "../../state/mvcc/row-codec";
import type { Journal } from "../../state/database/position";
import type { BucketSource, Elements } from "./bolt-writer";
import { buckets, revisionKeyBytes, tombstoneMark } from "./buckets";

const separator = "_".charCodeAt(0);
/** `measure` fetches the sizes of up to this many rows with one SQL statement. */
const measuredRows = 4_096;
const noRecord: RecordAt = { record: emptyBytes, start: 0 };

/** Encodes a revision in the format that etcd uses in its bbolt buckets "key" and "meta". */
export function revisionKey(main: Revision): Buffer {
  const key = Buffer.alloc(revisionKeyBytes);
  writeRevision(key, 0, main, 0);
  return key;
}

function writeRevision(target: Buffer, at: number, main: Revision, sub: number): void {
  target.writeUInt32BE(Math.floor(main / 2 ** 32), at);
  target.writeUInt32BE(main >>> 0, at + 4);
  target[at + 8] = separator;
  target.writeUInt32BE(0, at + 9);
  target.writeUInt32BE(sub, at + 13);
}

/**
 * Supplies the contents of etcd's bucket "key". A row's sequence number serves as its `place` in {@link BucketSource}.
 */
export class KeyBucket implements BucketSource {
  readonly name = buckets.key;
  readonly keyBytesMax = revisionKeyBytes + 1;
  /** The number of rows that `measure` has seen, and the sum of their checksums modulo 2^32. */
  readonly found = { count: 0, sum: 0 };
  readonly #journal: Journal;
  readonly #step: () => void;
  readonly #read: Statement;
  readonly #codec: RowCodec;
  /**
   * Keyless records whose only purpose is to raise etcd's revision. They get fractional sequence numbers, such as 7.5,
   * so that they sort between the real rows.
   */
  readonly #bumps: readonly RowValues[];

  /**
   * The bucket contains the rows that were committed when `journal` was created. `step` is a callback that `measure`
   * runs between its SQL statements.
   */
  constructor(journal: Journal, bumps: readonly Revision[], step: () => void) {
    this.#journal = journal;
    this.#step = step;
    this.#read = journal.database.query(
      "SELECT sequence, main, sub, checksum, record FROM revisions WHERE sequence BETWEEN ?1 AND ?2 ORDER BY sequence",
    );
    const rows = new RevisionRows(journal);
    this.#codec = rows.codec;
    const { nextSequence, revision, compactedRevision } = journal.position;
    const firstFrom = (main: Revision) => Math.min(rows.firstFrom(main) ?? nextSequence, nextSequence);
    // etcd derives its current revision from the newest key version or the compacted revision, whichever is higher. If
    // both are below `revision`, add a placeholder without a key, so that etcd starts at `revision`.
    const isImplied =
      revision <= Math.max(1, compactedRevision, ...bumps) || firstFrom(revision) < nextSequence;
    this.#bumps = (isImplied ? bumps : [...bumps, revision]).map((main, at, all) => {
      const place = firstFrom(main) - 1 + (at + 1) / (all.length + 1);
      return [place, main, 0, 0, emptyBytes];
    });
  }

  measure(take: (place: number, size: number) => void): void {
    const { database, position } = this.#journal;
    const next = database.query("SELECT min(sequence) FROM revisions WHERE sequence >= ?1");
    // Fetching the sizes of many rows as one string is much faster than fetching an array per row.
    const sizes = database.query(
      `SELECT json_group_array(${recordBytesSql} * ${measuredRows} + sequence - ?1), sum(checksum)
        FROM revisions WHERE sequence >= ?1 AND sequence < ?2`,
    );
    const bumps = this.#bumps.map(([place]) => place);
    for (let end = 0; ; this.#step()) {
      const [[from]] = next.values(end) as [[number | null]];
      if (from === null || from >= position.nextSequence) break;
      end = Math.min(from + measuredRows, position.nextSequence);
      const [[list, sum]] = sizes.values(from, end) as [[string, number]];
      const rows = JSON.parse(list) as number[];
      for (const row of rows) {
        const sequence = from + (row % measuredRows);
        while (bumps.length > 0 && bumps[0]! < sequence) take(bumps.shift()!, revisionKeyBytes);
        take(sequence, Math.floor(row / measuredRows) + revisionKeyBytes);
      }
      this.found.count += rows.length;
      this.found.sum = (this.found.sum + sum) >>> 0;
    }
    for (const place of bumps) take(place, revisionKeyBytes);
  }

  read(from: number, to: number): Elements {
    const rows = this.#read.values(Math.ceil(from), Math.floor(to)) as RowValues[];
    for (const row of rows) {
      if (rowChecksum(row[4], row[0], row[1], row[2]) !== row[3]) {
        throw new DamagedStateError(`row ${row[0]} does not match its checksum`);
      }
    }
    const bumps = this.#bumps.filter(([place]) => place >= from && place <= to);
    const all = bumps.length === 0 ? rows : [...rows, ...bumps].sort(([a], [b]) => a - b);
    const records = all.map((row) => (row[4] === emptyBytes ? noRecord : this.#codec.decodeInPlace(row)));
    return new RowElements(all, records);
  }
}

class RowElements implements Elements {
  readonly sizes: readonly number[];
  /** For each row: if it is a tombstone, the offset at which its key field ends; otherwise 0. */
  readonly #tombstoneEnds: readonly number[];

  constructor(
    readonly rows: readonly RowValues[],
    readonly records: readonly (RecordAt | PackedRecord)[],
  ) {
    const fields = new RecordFields();
    this.sizes = records.map(
      (one) => revisionKeyBytes + (one instanceof PackedRecord ? one.length : one.record.length - one.start),
    );
    this.#tombstoneEnds = records.map((one) => {
      // A tombstone has no value, so it is never compressed.
      if (one instanceof PackedRecord || one.record.length === 0) return 0;
      return parseRecord(one.record, fields, one.start).version === 0 ? fields.keyEnd : 0;
    });
  }

  keyBytes(at: number): number {
    return this.#tombstoneEnds[at] === 0 ? revisionKeyBytes : revisionKeyBytes + 1;
  }

  write(at: number, target: Buffer, offset: number): number {
    const row = this.rows[at]!;
    const tombstoneEnd = this.#tombstoneEnds[at]!;
    const found = this.records[at]!;
    const { record, start } = found instanceof PackedRecord ? { record: found.borrow(), start: 0 } : found;
    const bytes = tombstoneEnd === 0 ? record : record.slice(0, tombstoneEnd);
    // Removing the prefix before `start` would allocate a subarray. Instead, the prefix is copied too, into the space
    // for the key. The key is written next and overwrites the prefix.
    const from = offset + this.keyBytes(at) - start;
    target.set(bytes, from);
    writeRevision(target, offset, row[1], row[2]);
    if (tombstoneEnd > 0) target[offset + revisionKeyBytes] = tombstoneMark;
    return from + bytes.length;
  }
}
