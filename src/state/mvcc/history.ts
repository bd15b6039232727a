/** Reads old revisions for watchers, by scanning the `revisions` table or by searching the key index. */
import { refuse } from "../../base/errors";
import type { Revision } from "../../base/ids";
import type { Change, RevisionChanges } from "./changes";
import { isPacked, type LazyRecord, type PackedRecord, unpack } from "./packed-record";
import { parseRecord, RecordFields } from "./record";
import type { RevisionRow } from "./revision-rows";
import type { MvccStore } from "./store";
import { type ChangeQuery, searchCostRows, VersionSearch } from "./version-search";

/** The first changes of a large revision, up to the row with the sequence number `row`. */
interface PartlyRead {
  readonly changes: Change[];
  readonly row: number;
}

interface HistoryRead {
  readonly revisions: readonly RevisionChanges[];
  readonly next: Revision;
  readonly partial?: PartlyRead;
}

export interface SearchResult {
  /** Only the matching changes of each revision. Their `sub` counts only these. */
  readonly revisions: readonly RevisionChanges[];
  /** The revision at which to continue. It equals `from` if that revision has too many matching changes. */
  readonly next: Revision;
  /** How much cheaper the search was than a scan, estimated as a number of rows. Negative if it cost more. */
  readonly savedRows: number;
}

/** How watchers read old revisions. */
export interface History {
  readonly revision: Revision;
  readonly compactedRevision: Revision;
  /**
   * Returns the changes of the revisions [from, to], oldest first. Stops early once it has `revisionsMax` revisions or
   * `bytesMax` bytes, but never splits a revision. `next` is the revision at which to continue. Throws the `compacted`
   * refusal if physical compaction may have removed changes of revision `from`.
   *
   * If the first revision is too large for one call, the result has only `partial`. Repeat the call with it as `resumed`.
   */
  changes(
    from: Revision,
    to: Revision,
    revisionsMax: number,
    bytesMax: number,
    resumed?: PartlyRead,
  ): HistoryRead;
  /**
   * Like {@link changes}, but reads only the rows that match `query`, whose revisions must all be applied. Yields between
   * steps. The store may be written and compacted in between.
   */
  search(query: ChangeQuery): Generator<void, SearchResult>;
  /** Estimates the cost of {@link search}, as the number of rows that a scan could read in the same time. */
  searchCostRows(query: ChangeQuery): number;
  /**
   * The encoded KeyValue of `key` at `revision - 1`. Undefined if the key did not exist then, or if that revision is
   * compacted.
   */
  before(key: string, revision: Revision): LazyRecord | undefined;
}

const pageRows = 256;
const pageBytesMin = 32 * 1024;
/** One call reads no further page once it has this many rows or bytes. */
const stepRowsMax = 4_096;
const stepBytesMax = 4 * 1024 ** 2;
/** A search reads this many rows in one step. Each of them may be on a different page of the database. */
const searchStepRows = 256;
/** Maximum size of `#bookmarks`, which remembers where watchers have stopped reading. */
const bookmarksMax = 64;

export class MvccHistory implements History {
  /**
   * Caches where a revision starts in the `revisions` table, so that a watcher can resume there without a search. Each
   * value is the sequence number just before the revision's first row.
   */
  readonly #bookmarks = new Map<Revision, number>();

  constructor(
    readonly store: MvccStore,
    /** Physical compaction may already have removed key versions below this revision. */
    readonly sweptRevision: () => Revision,
    /** While a standby imports a compacted snapshot, that snapshot's compacted revision. No watcher may see the rows below it. */
    private readonly partialUntil: () => Revision | undefined = () => undefined,
  ) {}

  get revision(): Revision {
    return this.store.revision;
  }
  get compactedRevision(): Revision {
    return this.partialUntil() ?? this.store.compactedRevision;
  }

  changes(
    from: Revision,
    to: Revision,
    revisionsMax: number,
    bytesMax: number,
    resumed?: PartlyRead,
  ): HistoryRead {
    this.#refuseIfSwept(from);
    const last = Math.min(to, this.store.revision);
    const revisions: RevisionChanges[] = [];
    if (from > last) return { revisions, next: from };
    let row = resumed?.row ?? this.#before(from);
    let bytes = 0;
    let changes = resumed?.changes ?? [];
    for (let rows = 0; ;) {
      // Size the page to the remaining budget, because rows beyond it would be read and then discarded.
      const wantedBytes = Math.max(pageBytesMin, bytesMax - bytes);
      const page = row === undefined ? [] : this.store.rows.pageLazily(row, pageRows, wantedBytes);
      for (const found of page) {
        const open = changes[0]?.revision;
        if (open !== undefined && open !== found.main) {
          revisions.push({ revision: open, changes });
          changes = [];
          if (revisions.length >= revisionsMax || bytes >= bytesMax) {
            this.#mark(open + 1, found.sequence - 1);
            return { revisions, next: open + 1 };
          }
        }
        if (found.main > last) return { revisions, next: last + 1 };
        changes.push(toChange(found));
        bytes += found.record.length;
        row = found.sequence;
      }
      if (page.length === 0 || row === this.store.journal.position.nextSequence - 1) break;
      rows += page.length;
      if (rows < stepRowsMax && bytes < stepBytesMax) continue;
      if (revisions.length > 0) return { revisions, next: changes[0]!.revision };
      return { revisions, next: from, partial: { changes, row: row! } };
    }
    if (changes.length > 0) revisions.push({ revision: changes[0]!.revision, changes });
    if (row !== undefined && last === this.store.revision) this.#mark(last + 1, row);
    return { revisions, next: last + 1 };
  }

  *search(query: ChangeQuery): Generator<void, SearchResult> {
    this.#refuseIfSwept(query.from);
    const search = new VersionSearch(query);
    while (!search.step(this.store.index)) yield* this.#pause(query.from);
    const revisions: { revision: Revision; changes: Change[] }[] = [];
    for (let first = 0; first < search.found.length; first += searchStepRows) {
      if (first > 0) yield* this.#pause(query.from);
      const versions = search.found.slice(first, first + searchStepRows);
      const sequences = versions.map(({ sequence }) => sequence);
      const records = this.store.rows.readSome(sequences, Infinity);
      for (let at = 0; at < versions.length; at++) {
        const { main, sequence } = versions[at]!;
        if (revisions.at(-1)?.revision !== main) revisions.push({ revision: main, changes: [] });
        const { changes } = revisions.at(-1)!;
        changes.push(toChange({ sequence, main, sub: changes.length, record: records[at]! }));
      }
    }
    return { revisions, next: search.next, savedRows: search.savedRows };
  }

  searchCostRows(query: ChangeQuery): number {
    return searchCostRows(this.store.index, query);
  }

  /** Ends a step of a read that starts at revision `from`. */
  *#pause(from: Revision): Generator<void, void> {
    yield;
    this.#refuseIfSwept(from);
  }

  #refuseIfSwept(from: Revision): void {
    if (from < this.sweptRevision()) throw refuse("compacted");
  }

  before(key: string, revision: Revision): LazyRecord | undefined {
    if (revision - 1 < this.store.compactedRevision) return undefined;
    const sequence = this.store.index.find(key)?.sequenceAt(revision - 1) ?? 0;
    return sequence === 0 ? undefined : this.store.rows.readLazily(sequence);
  }

  /**
   * Finds the first row whose revision is at least `from`, and returns the sequence number just before that row.
   * Undefined if there is no such row.
   */
  #before(from: Revision): number | undefined {
    const marked = this.#bookmarks.get(from);
    if (marked !== undefined) {
      this.#bookmarks.delete(from);
      return marked;
    }
    const first = this.store.rows.firstFrom(from);
    return first === undefined ? undefined : first - 1;
  }

  #mark(next: Revision, row: number): void {
    this.#bookmarks.delete(next);
    this.#bookmarks.set(next, row);
    if (this.#bookmarks.size > bookmarksMax) this.#bookmarks.delete(this.#bookmarks.keys().next().value!);
  }
}

const fields = new RecordFields();

function toChange({ main, sub, record }: RevisionRow<LazyRecord>): Change {
  const outline = isPacked(record) ? record.stored : record;
  const { version, keyStart, keyEnd } = parseRecord(outline, fields, isPacked(record) ? record.outlineAt : 0);
  const key = Buffer.prototype.latin1Slice.call(outline, keyStart, keyEnd);
  const type = version === 0 ? "delete" : "put";
  const created = version === 1;
  return isPacked(record)
    ? new PackedChange(type, key, main, sub, created, record)
    : { type, key, revision: main, sub, created, record };
}

class PackedChange implements Change {
  constructor(
    readonly type: Change["type"],
    readonly key: string,
    readonly revision: Revision,
    readonly sub: number,
    readonly created: boolean,
    readonly packed: PackedRecord,
  ) {}

  get record(): Uint8Array {
    return unpack(this.packed);
  }
}
