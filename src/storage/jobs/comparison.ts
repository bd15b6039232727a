/**
 * Compares a snapshot with the running store. The keys of both go into a sorted scratch database, with a 64-bit hash of
 * each value and lease. Key versions are read in write order, so a refresh only needs to read the running store's newer
 * writes. Keys are passed as binary strings.
 */
import type { Database } from "bun:sqlite";
import { fromBinaryString, toBinaryString } from "../../base/bytes";
import type { Revision } from "../../base/ids";
import type { ReportProgress } from "../../base/ports";
import type { KeyRange } from "../../state/mvcc/key-range";
import { prefixEndOf } from "../../state/mvcc/listing";
import { parseRecord, RecordFields } from "../../state/mvcc/record";
import { RevisionRows } from "../../state/mvcc/revision-rows";
import { Journal } from "../../state/database/position";
import { keysOf, withKeys } from "../../state/database/sealer";
import { connect } from "../connection";

/** Counts how many keys are the same, changed, deleted or added in the running store, relative to the snapshot. */
export interface Counts {
  readonly same: number;
  readonly changed: number;
  /** Only in the snapshot. */
  readonly deleted: number;
  /** Only in the running store. */
  readonly added: number;
}

export interface LevelQuery {
  readonly prefix: string;
  /**
   * Groups keys into folders, like S3's delimiter. If it is "/", the keys a/1 and a/2 are listed as one folder a/. An
   * empty delimiter turns grouping off.
   */
  readonly delimiter: string;
  readonly from: string;
  readonly onlyDiffering: boolean;
  readonly rowsMax: number;
}

export interface LevelRow {
  readonly kind: "key" | "prefix";
  readonly name: string;
  readonly counts: Counts;
}

export interface Level {
  /** The revision of the running store that was compared. */
  readonly revision: Revision;
  /** Totals for the whole prefix, not only this page. */
  readonly counts: Counts;
  readonly rows: readonly LevelRow[];
  readonly next: string | undefined;
}

export interface Difference {
  readonly key: string;
  /** The key's encoded `KeyValue` from the snapshot. Undefined if the snapshot lacks the key. */
  readonly record: Uint8Array | undefined;
  readonly existsNow: boolean;
  /** The revision of the key's last write or deletion (an upper bound if its tombstone was compacted); 0 if unknown. */
  readonly writtenAt: Revision;
}

/** A key that the running store has written since the snapshot. A record is undefined where the key does not exist. */
export interface ChangedKey {
  readonly key: string;
  readonly old: Uint8Array | undefined;
  readonly now: Uint8Array | undefined;
  readonly writtenAt: Revision;
}

export type Bounds = Pick<KeyRange, "low" | "high">;

const pageRows = 512;
const differs = "old_hash IS NOT new_hash";
const differsBy: Readonly<Record<Exclude<keyof Counts, "same">, string>> = {
  changed: "old_hash <> new_hash",
  deleted: "new_hash IS NULL",
  added: "old_hash IS NULL",
};
const differingKeys = "keys INDEXED BY differing";
/** Key counts below this are not cached in `#snapshotCounts`. */
const rememberedCountMin = 100;
const rememberedCountsMax = 2_000;

/** Null for a tombstone. */
function hashOf(
  record: Uint8Array,
  { valueStart, valueEnd, version, lease } = parseRecord(record),
): bigint | null {
  return version === 0
    ? null
    : BigInt.asIntN(64, Bun.hash.xxHash3(record.slice(valueStart, valueEnd)) ^ lease);
}

export class Comparison {
  readonly #keys: Database;
  readonly #snapshot: Journal;
  readonly #rows: RevisionRows;
  readonly #step: () => void;
  /** Caches how many keys the snapshot has in each key range. Only `saveChanges` makes the counts invalid. */
  readonly #snapshotCounts = new Map<string, number>();
  /** How far the running store has been read. */
  #seen = { path: "", revision: 0, sequence: 0 };

  constructor(scratchPath: string, snapshot: Database, step: () => void) {
    this.#snapshot = new Journal(snapshot);
    this.#rows = new RevisionRows(this.#snapshot);
    this.#step = step;
    this.#keys = connect(scratchPath, "create");
    if (scratchPath === ":memory:") this.#keys.run("PRAGMA temp_store = MEMORY");
    // The `old_*` columns describe a key in the snapshot, and `new_*` the key in the running store. A null hash means
    // that the key does not exist on that side. `old_at` is the sequence number of the key's row in the snapshot.
    // `new_at` is the revision of the key's last change.
    this.#keys.run(`PRAGMA journal_mode = OFF; PRAGMA synchronous = OFF; PRAGMA cache_size = -32768;
      CREATE TABLE keys (key BLOB PRIMARY KEY, old_hash, old_at, new_hash, new_at) WITHOUT ROWID`);
  }

  readSnapshot(progress: ReportProgress): void {
    this.#read("old", this.#snapshot, 0, progress);
  }

  /**
   * Updates the comparison with what the running store has written since the last call. `path` is the store's database.
   * The caller must keep compaction from removing rows meanwhile.
   */
  follow(path: string, progress: ReportProgress): void {
    using database = withKeys(connect(path, "write"), keysOf(this.#snapshot.database));
    database.run("PRAGMA busy_timeout = 5000; PRAGMA query_only = ON");
    const journal = new Journal(database);
    journal.endsTransactionAfterRead = true;
    const { revision, compactedRevision, nextSequence } = journal.position;
    // Starts over if the database was replaced, or if compaction may have removed tombstones that were not read yet.
    const goesOn = path === this.#seen.path && compactedRevision <= this.#seen.revision;
    // Mark every live key as deleted at the compacted revision; the rescan overwrites those that still exist. This lets
    // a restore detect deletions that happened after its preview, even if their tombstones are gone.
    if (!goesOn)
      this.#keys.run(`DROP INDEX IF EXISTS differing;
        UPDATE keys SET new_hash = NULL, new_at = ${compactedRevision} WHERE new_hash IS NOT NULL`);
    this.#read("new", journal, goesOn ? this.#seen.sequence : 0, progress);
    this.#seen = { path, revision, sequence: nextSequence - 1 };
  }

  /**
   * Replaces {@link follow} if the caller finds the changes. The snapshot then starts empty, and gets a key's old record
   * from its first change. "known" ignores the keys that have had none.
   */
  saveChanges(changes: readonly ChangedKey[], keys: "all" | "known"): void {
    const update = this.#keys.query("UPDATE keys SET new_hash = ?2, new_at = ?3 WHERE key = ?1");
    const insert = this.#keys.query(
      "INSERT INTO keys (key, new_hash, new_at, old_hash, old_at) VALUES (?, ?, ?, ?, ?)",
    );
    this.#snapshotCounts.clear();
    this.#keys.run("BEGIN");
    try {
      for (const { key, old, now, writtenAt } of changes) {
        const row = [fromBinaryString(key), now ? hashOf(now) : null, writtenAt] as const;
        if (update.run(...row).changes > 0 || keys === "known") continue;
        insert.run(...row, old ? hashOf(old) : null, old ? this.#rows.append(1, 0, old) : null);
      }
    } finally {
      if (this.#keys.inTransaction) this.#keys.run("COMMIT");
      this.#snapshot.commit();
    }
  }

  #read(side: "old" | "new", journal: Journal, after: number, progress: ReportProgress): void {
    const rows = new RevisionRows(journal);
    const { nextSequence, rows: all } = journal.position;
    const fields = new RecordFields();
    const save = this.#keys.query(
      `INSERT INTO keys (key, ${side}_hash, ${side}_at) VALUES (?1, ?2, ?3)
        ON CONFLICT DO UPDATE SET ${side}_hash = ?2, ${side}_at = ?3`,
    );
    this.#keys.run("BEGIN");
    try {
      for (let last = after, done = 0; ; this.#step()) {
        const page = rows.page(last, pageRows).filter(({ sequence }) => sequence < nextSequence);
        if (page.length === 0) return;
        for (const { sequence, main, record } of page) {
          const { keyStart, keyEnd } = parseRecord(record, fields);
          save.run(record.slice(keyStart, keyEnd), hashOf(record, fields), side === "old" ? sequence : main);
          last = sequence;
        }
        progress((done += page.length), all.count);
      }
    } finally {
      // Commit even after an error, because `journal_mode = OFF` allows no rollback. A retry then saves some keys
      // again, which is harmless.
      if (this.#keys.inTransaction) this.#keys.run("COMMIT");
    }
  }

  #select<Row>(columns: string, { low, high }: Bounds, rest = "", table = "keys"): Row[] {
    const bounds = (high === undefined ? [low] : [low, high]).map(fromBinaryString);
    const sql = `SELECT ${columns} FROM ${table} WHERE key >= ? ${high === undefined ? "" : "AND key < ?"} ${rest}`;
    return this.#keys.query(sql).values(...bounds) as Row[];
  }

  /**
   * Counts the same, changed, deleted and added keys within `bounds`. The snapshot's total for a large range is cached,
   * so later calls scan only the keys that differ.
   */
  #count(bounds: Bounds): Counts {
    const id = JSON.stringify([bounds.low, bounds.high]);
    const then = this.#snapshotCounts.get(id) ?? this.#select<[number]>("count(old_hash)", bounds)[0]![0];
    if (then >= rememberedCountMin) this.#snapshotCounts.set(id, then);
    if (this.#snapshotCounts.size > rememberedCountsMax) this.#snapshotCounts.clear();
    const columns = `total(${differsBy.changed}), total(${differsBy.deleted}), total(${differsBy.added})`;
    const [changed, deleted, added] = this.#select<[number, number, number]>(
      columns,
      bounds,
      `AND ${differs}`,
      differingKeys,
    )[0]!;
    return { same: then - changed - deleted, changed, deleted, added };
  }

  level({ prefix, delimiter, from, onlyDiffering, rowsMax }: LevelQuery): Level {
    // The index of differing keys is created only now. Before the running store was read, every key counted as
    // differing.
    this.#keys.run(`CREATE INDEX IF NOT EXISTS differing ON keys (key, old_hash, new_hash) WHERE ${differs}`);
    const high = prefixEndOf(prefix);
    const [wanted, table] = onlyDiffering
      ? [differs, differingKeys]
      : ["coalesce(old_hash, new_hash) IS NOT NULL", "keys"];
    const firstFrom = (low: string | undefined): string | undefined => {
      const [row] =
        low === undefined
          ? []
          : this.#select<[Uint8Array]>("key", { low, high }, `AND ${wanted} ORDER BY key LIMIT 1`, table);
      return row && toBinaryString(row[0]);
    };
    const rows: LevelRow[] = [];
    let next = firstFrom(from > prefix ? from : prefix);
    while (next !== undefined && rows.length < rowsMax) {
      const cut = delimiter === "" ? -1 : next.indexOf(delimiter, prefix.length);
      const name = cut < 0 ? next : next.slice(0, cut + delimiter.length);
      const end = cut < 0 ? `${name}\0` : prefixEndOf(name);
      rows.push({ kind: cut < 0 ? "key" : "prefix", name, counts: this.#count({ low: name, high: end }) });
      next = firstFrom(end);
    }
    return { revision: this.#seen.revision, counts: this.#count({ low: prefix, high }), rows, next };
  }

  /** Returns the key's encoded `KeyValue` from the snapshot. */
  record(key: string): Uint8Array | undefined {
    const [row] = this.#select<[number]>(
      "old_at",
      { low: key, high: `${key}\0` },
      "AND old_hash IS NOT NULL",
    );
    return row && this.#rows.read(row[0]);
  }

  /** Returns the records of as many of `keys` as fit into `bytesMax`, but at least of the first. */
  records(keys: readonly string[], bytesMax: number): (Uint8Array | undefined)[] {
    const records: (Uint8Array | undefined)[] = [];
    for (let bytes = 0; records.length < keys.length && bytes < bytesMax;) {
      records.push(this.record(keys[records.length]!));
      bytes += records.at(-1)?.length ?? 0;
    }
    return records;
  }

  /** Lists the first keys of the snapshot within `bounds`. */
  keysIn(bounds: Bounds, keysMax: number): string[] {
    const rows = this.#select<[Uint8Array]>(
      "key",
      bounds,
      `AND old_hash IS NOT NULL ORDER BY key LIMIT ${keysMax}`,
    );
    return rows.map(([key]) => toBinaryString(key));
  }

  /**
   * Lists the keys that differ, in key order. `keysMax` and `bytesMax` limit the list, but the first key is returned
   * even if it exceeds `bytesMax`.
   */
  differences(bounds: Bounds, keysMax: number, bytesMax: number): Difference[] {
    const rows = this.#select<[Uint8Array, number | null, number, number]>(
      "key, iif(old_hash IS NULL, NULL, old_at), new_hash IS NOT NULL, coalesce(new_at, 0)",
      bounds,
      `AND ${differs} ORDER BY key LIMIT ${keysMax}`,
    );
    const found: Difference[] = [];
    let bytes = 0;
    for (const [key, sequence, exists, writtenAt] of rows) {
      const record = sequence === null ? undefined : this.#rows.read(sequence);
      bytes += key.length + (record ?? key).length;
      if (bytes > bytesMax && found.length > 0) break;
      found.push({ key: toBinaryString(key), record, existsNow: exists === 1, writtenAt });
    }
    return found;
  }

  close(): void {
    this.#keys.close(true);
  }
}
