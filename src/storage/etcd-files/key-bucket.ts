/**
 * The rows of `revisions` as etcd's bucket "key". Each statement is a short transaction of its own. The rows
 * stay the same between them, because new ones are appended and the caller keeps compaction from removing any.
 */
import type { Statement } from "bun:sqlite";
import type { Revision } from "../../ids";
import { rowChecksum } from "../../row-sum";
import { open, plainKeyId, sealOverheadBytes } from "../../seal";
import { DamagedStateError } from "../../state/damage";
import type { RowValues } from "../../state/kept-writes";
import { parseRecord, RecordFields } from "../../state/mvcc/record";
import { RevisionRows } from "../../state/mvcc/revision-rows";
import type { Journal } from "../../state/position";
import type { BucketSource, Elements } from "./bolt-writer";
import { buckets, revisionKeyBytes, tombstoneMark } from "./buckets";

const separator = "_".charCodeAt(0);
/** What an element needs beyond its stored row. A tombstone needs less, because etcd leaves its revision out. */
const extraBytes = revisionKeyBytes - sealOverheadBytes;
/** So many row numbers are measured with one statement. */
const measuredRows = 4_096;
const noRecord = Uint8Array.of(plainKeyId);

/** How etcd writes a revision, in keys and in the bucket "meta". */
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

/** Uses each row's sequence number as its place; see {@link BucketSource}. */
export class KeyBucket implements BucketSource {
  readonly name = buckets.key;
  readonly keyBytesMax = revisionKeyBytes + 1;
  /** The number of measured rows, and the sum of their checksums modulo 2^32. */
  readonly found = { count: 0, sum: 0 };
  readonly #journal: Journal;
  readonly #step: () => void;
  readonly #read: Statement;
  /** Records without a key, which only raise the revision. Their places lie between those of rows. */
  readonly #bumps: readonly RowValues[];

  /** Has the rows up to the journal's position. `step` is called between the statements that measure. */
  constructor(journal: Journal, bumps: readonly Revision[], step: () => void) {
    this.#journal = journal;
    this.#step = step;
    this.#read = journal.database.query(
      "SELECT sequence, main, sub, checksum, record FROM revisions WHERE sequence BETWEEN ?1 AND ?2 ORDER BY sequence",
    );
    const rows = new RevisionRows(journal);
    const { nextSequence, revision, compactedRevision } = journal.position;
    const firstFrom = (main: Revision) => Math.min(rows.firstFrom(main) ?? nextSequence, nextSequence);
    // etcd does not store its current revision. It derives it from the newest record and the compacted
    // revision.
    const isImplied =
      revision <= Math.max(1, compactedRevision, ...bumps) || firstFrom(revision) < nextSequence;
    this.#bumps = (isImplied ? bumps : [...bumps, revision]).map((main, at, all) => {
      const place = firstFrom(main) - 1 + (at + 1) / (all.length + 1);
      return [place, main, 0, 0, noRecord];
    });
  }

  measure(take: (place: number, size: number) => void): void {
    const { database, position } = this.#journal;
    const next = database.query("SELECT min(sequence) FROM revisions WHERE sequence >= ?1");
    // Fetching the sizes of many rows as one string is much faster than fetching an array per row.
    const sizes = database.query(
      `SELECT json_group_array(length(record) * ${measuredRows} + sequence - ?1), sum(checksum)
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
        take(sequence, Math.floor(row / measuredRows) + extraBytes);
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
    return new RowElements(bumps.length === 0 ? rows : [...rows, ...bumps].sort(([a], [b]) => a - b));
  }
}

class RowElements implements Elements {
  readonly sizes: readonly number[];
  /** For a tombstone where its key ends in the row, otherwise 0. */
  readonly #tombstoneEnds: readonly number[];

  constructor(readonly rows: readonly RowValues[]) {
    const fields = new RecordFields();
    this.sizes = rows.map((row) => row[4].length + extraBytes);
    this.#tombstoneEnds = rows.map((row) => {
      const sealed = row[4];
      if (sealed === noRecord) return 0;
      // Throws for a key that this build does not have.
      if (sealed[0] !== plainKeyId) open(sealed);
      return parseRecord(sealed, fields, sealOverheadBytes).version === 0 ? fields.keyEnd : 0;
    });
  }

  keyBytes(at: number): number {
    return this.#tombstoneEnds[at] === 0 ? revisionKeyBytes : revisionKeyBytes + 1;
  }

  write(at: number, target: Buffer, offset: number): number {
    const row = this.rows[at]!;
    const tombstoneEnd = this.#tombstoneEnds[at]!;
    const sealed = tombstoneEnd === 0 ? row[4] : row[4].slice(0, tombstoneEnd);
    // The stored row is copied whole, to avoid creating a view. The key then overwrites its seal header.
    const start = offset + this.keyBytes(at) - sealOverheadBytes;
    target.set(sealed, start);
    writeRevision(target, offset, row[1], row[2]);
    if (tombstoneEnd > 0) target[offset + revisionKeyBytes] = tombstoneMark;
    return start + sealed.length;
  }
}
