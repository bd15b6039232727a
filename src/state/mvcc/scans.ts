/**
 * Scans of a key range that run in steps. A scan searches keys, compares two revisions, or lists the events between two
 * revisions. Between steps it remembers only keys and revisions, so it need not block compaction.
 */
import type { Revision } from "../../base/ids";
import type { KeyEntry } from "./key-entry";
import { type ListedKey, listedKey } from "./listing";
import { parseRecord, recordValue } from "./record";
import type { MvccStore } from "./store";

/**
 * How many entries of the key index one step may visit. That takes about a millisecond. Reading a database row counts
 * as `rowVisits` visits, plus one visit per `bytesPerVisit` bytes.
 */
const stepVisits = 6_000;
const rowVisits = 40;
const bytesPerVisit = 100;

/** The keys from `low` up to `high`, exclusive, as binary strings. Without `high` there is no end. */
export interface Bounds {
  readonly low: string;
  readonly high: string | undefined;
}

/** Whether a key is wanted. Its value is only read if `value` is called. */
export type KeyFilter = (key: string, value: () => Uint8Array) => boolean;

export abstract class Scan {
  done = false;
  /** The fraction of the range scanned so far, from 0 to 1. */
  share = 0;
  protected left = 0;
  #next: string;

  constructor(
    readonly bounds: Bounds,
    /** The oldest revision that the scan reads. The caller must stop the scan if compaction passes this revision. */
    readonly oldest: Revision,
    /** The scan skips keys that have not changed since this revision. */
    readonly since: Revision,
  ) {
    this.#next = bounds.low;
  }

  step(store: MvccStore): void {
    const { index } = store;
    const { low, high } = this.bounds;
    let done = true;
    this.left = stepVisits;
    index.walkChanged(this.#next, high, this.since, (key, entry) => {
      if (this.left-- > 0 && (entry.main <= this.since || this.visit(store, key, entry))) {
        // Searching in a long key costs as much as searching in a value of its size.
        this.left -= Math.floor(key.length / bytesPerVisit);
        return true;
      }
      this.#next = key;
      return (done = false);
    });
    this.done = done;
    this.share = done ? 1 : index.countEntries(low, this.#next) / index.countEntries(low, high);
  }

  /** Processes one key. Returns false if the work is unfinished, so that the next step visits the key again. */
  protected abstract visit(store: MvccStore, key: string, entry: KeyEntry): boolean;

  /** Reads one key version without caching it. Otherwise a long scan would evict all other data from the cache. */
  protected read(store: MvccStore, sequence: number): Uint8Array {
    const record = store.rows.readOnce(sequence);
    this.left -= rowVisits + record.length / bytesPerVisit;
    return record;
  }
}

export type SortField = "valueBytes" | "version" | "mod" | "create";

/** A position in a result list, which is sorted by `rank` and then by key. */
export interface Position {
  readonly rank: number;
  readonly key: string;
}

const order = (a: Position, b: Position): number =>
  a.rank - b.rank || (a.key < b.key ? -1 : a.key > b.key ? 1 : 0);

/** Collects one page of results: the first `itemsMax` items in sort order, starting at `from`. */
class FirstItems<Item extends Position> {
  readonly #items: Item[] = [];
  #limit: Position | undefined;

  constructor(
    readonly itemsMax: number,
    readonly from: Position | undefined,
  ) {}

  isBehind(position: Position): boolean {
    return this.#limit !== undefined && order(position, this.#limit) > 0;
  }

  add(item: Item): void {
    if (this.isBehind(item) || (this.from !== undefined && order(item, this.from) < 0)) return;
    if (this.#items.push(item) > 2 * this.itemsMax) this.page();
  }

  page(): { readonly items: Item[]; readonly next: Position | undefined } {
    this.#items.sort(order).splice(this.itemsMax + 1);
    this.#limit = this.#items[this.itemsMax];
    return { items: this.#items.slice(0, this.itemsMax), next: this.#limit };
  }
}

export interface SearchOptions {
  readonly sort?: { readonly by: SortField; readonly descending: boolean } | undefined;
  readonly from?: Position | undefined;
  readonly rowsMax: number;
}

/** Counts the keys that match a filter, and collects one page of them. */
export class Search extends Scan {
  hits = 0;
  readonly first: FirstItems<Position>;

  constructor(
    bounds: Bounds,
    readonly at: Revision,
    readonly filter: KeyFilter | undefined,
    readonly options: SearchOptions,
  ) {
    super(bounds, at, 0);
    this.first = new FirstItems(options.rowsMax, options.from);
  }

  protected visit(store: MvccStore, key: string, entry: KeyEntry): boolean {
    const sequence = entry.sequenceAt(this.at);
    if (sequence === 0 || this.filter?.(key, () => recordValue(this.read(store, sequence))) === false)
      return true;
    this.hits++;
    const { sort } = this.options;
    const rank = sort === undefined ? 0 : this.#figure(store, key, entry, sort.by);
    this.first.add({ rank: sort?.descending === true ? -rank : rank, key });
    return true;
  }

  #figure(store: MvccStore, key: string, entry: KeyEntry, by: SortField): number {
    const isNewest = entry.main <= this.at;
    if (isNewest && by !== "valueBytes") return by === "mod" ? entry.main : entry[by];
    const row: ListedKey = listedKey(store, key, entry, this.at);
    this.left -= isNewest ? 3 : rowVisits + row.valueBytes / bytesPerVisit;
    return row[by];
  }
}

export type ChangeKind = "created" | "changed" | "deleted";

export interface ComparisonOptions extends SearchOptions {
  /** Ends the scan after `rowsMax` written keys, whether or not they differ. `counts` then covers only those. */
  readonly isOnePage?: boolean;
}

/** Finds the keys whose value or lease differs between two revisions. */
export class Comparison extends Scan {
  readonly counts: Record<ChangeKind, number> = { created: 0, changed: 0, deleted: 0 };
  readonly first: FirstItems<Position & { readonly kind: ChangeKind }>;
  /** With `isOnePage`, the first key that was not compared. */
  rest: Position | undefined;
  #keysLeft: number;

  constructor(
    bounds: Bounds,
    before: Revision,
    readonly after: Revision,
    { rowsMax, from, isOnePage }: ComparisonOptions,
  ) {
    super(bounds, before, before);
    this.first = new FirstItems(rowsMax, from);
    this.#keysLeft = isOnePage === true ? rowsMax : Infinity;
  }

  override step(store: MvccStore): void {
    super.step(store);
    this.done ||= this.rest !== undefined;
  }

  protected visit(store: MvccStore, key: string, entry: KeyEntry): boolean {
    const [old, now] = [entry.sequenceAt(this.since), entry.sequenceAt(this.after)];
    if (old === now) return true;
    if (this.#keysLeft-- === 0) {
      this.rest = { rank: 0, key };
      return false;
    }
    const kind = old === 0 ? "created" : now === 0 ? "deleted" : "changed";
    if (kind === "changed") {
      const [a, b] = [this.read(store, old), this.read(store, now)];
      if (
        Buffer.compare(recordValue(a), recordValue(b)) === 0 &&
        parseRecord(a).lease === parseRecord(b).lease
      )
        return true;
    }
    this.counts[kind]++;
    this.first.add({ rank: 0, key, kind });
    return true;
  }
}

export interface EventOptions extends Omit<SearchOptions, "sort"> {
  readonly only: "put" | "delete" | undefined;
}

/**
 * Finds the events in revisions (after, until]. An event's `rank` is its negated revision, so the newest sorts first.
 */
export class Events extends Scan {
  readonly first: FirstItems<Position>;
  /**
   * Set if a step ended partway through a key's history. The next step continues with the versions below this revision.
   */
  #below: Revision | undefined;

  constructor(
    bounds: Bounds,
    after: Revision,
    readonly until: Revision,
    readonly filter: KeyFilter | undefined,
    readonly options: EventOptions,
  ) {
    super(bounds, after, after);
    this.first = new FirstItems(options.rowsMax, options.from);
  }

  protected visit(store: MvccStore, key: string, entry: KeyEntry): boolean {
    const below = this.#below ?? this.until + 1;
    this.#below = undefined;
    for (const [main, sequence] of entry.below(below)) {
      const position = { rank: -main, key };
      if (main <= this.since || this.first.isBehind(position)) break;
      if (this.left-- <= 0) {
        this.#below = main + 1;
        return false;
      }
      if (this.options.only === (sequence < 0 ? "put" : "delete")) continue;
      if (this.filter?.(key, () => recordValue(this.read(store, Math.abs(sequence)))) !== false)
        this.first.add(position);
    }
    return true;
  }
}

/** Finds the two changes of a key range that are nearest to revision `at`, so that `last <= at < next`. */
export class Neighbours extends Scan {
  last = 0;
  next = Infinity;

  constructor(bounds: Bounds, at: Revision) {
    super(bounds, at, 0);
  }

  protected visit(_store: MvccStore, _key: string, entry: KeyEntry): boolean {
    for (const [main] of entry.below(Infinity)) {
      this.left--;
      if (main <= this.oldest) {
        this.last = Math.max(this.last, main);
        break;
      }
      this.next = Math.min(this.next, main);
    }
    return true;
  }
}
