/** Executes range requests with all their options, either in one step or in slices at a pinned revision (E8). */
import { emptyBytes, fromBinaryString } from "../../base/bytes";
import { refuse } from "../../base/errors";
import type { Revision } from "../../base/ids";
import {
  type RangeRequest,
  RangeRequest_SortOrder as Order,
  RangeRequest_SortTarget as Target,
} from "../../proto/gen/etcd/rpc_pb";
import { varintSize } from "../../proto/wire";
import type { KeyEntry } from "./key-entry";
import { type KeyRange, keyRange } from "./key-range";
import { type LazyRecord, unpack } from "./packed-record";
import { encodeRecord, parseRecord, recordValue, withoutValue } from "./record";
import { type Candidate, SortedRuns } from "./sorted-runs";
import type { MvccStore } from "./store";

/** A RangeResponse without its header. */
export interface RangeAnswer {
  /**
   * The store's revision at the time of the answer. It goes into the header, whatever revision was asked for.
   */
  readonly revision: Revision;
  /** Number of keys in the range at the revision asked for, before limit and filters. */
  readonly count: number;
  readonly more: boolean;
  /** Encoded mvccpb.KeyValue messages. */
  readonly records: readonly Uint8Array[];
}

/** One slice of a large answer. `count` and `more` are final in the last one only. */
interface RangeSlice<Record = Uint8Array> {
  readonly done: boolean;
  readonly records: readonly Record[];
  readonly count: number;
  readonly more: boolean;
}

/** The size of a range response, computed from the key index without reading any rows. */
export interface RangeSize {
  /** The size of all records as protobuf fields, each with a tag of one byte and its length. */
  readonly bytes: number;
  readonly longestRecordBytes: number;
  readonly count: number;
  readonly more: boolean;
}

/**
 * Reads a range in slices, all at one pinned revision. Some slices only count or sort, and return no records. Call
 * `close` when the read is done, the deadline has passed, or the client has left. Until then, compaction cannot
 * remove the rows of the pinned revision.
 */
export interface SlicedRange {
  /** The store's revision when the read began. It goes into the response header. */
  readonly revision: Revision;
  /** The revision at which the range is read. */
  readonly at: Revision;
  /** Whether {@link measure} may be called. That requires whole records in key order, without filters. */
  readonly isMeasurable: boolean;
  /** Visits about `keysMax` keys of the index. Call it until it returns the size, and before reading any slice. */
  measure(keysMax: number): RangeSize | undefined;
  /** Bytes of the values that a sort by value keeps in memory until the read is done. */
  readonly sortedBytes: number;
  /** Works through about `keysMax` keys or `bytesMax` bytes of records, whichever comes first. */
  next(keysMax: number, bytesMax: number): RangeSlice;
  /** Like {@link next}, but leaves compressed values for the caller to unpack into its response. */
  nextLazily(keysMax: number, bytesMax: number): RangeSlice<LazyRecord>;
  close(): void;
}

/** Records are read from the database in batches of up to this many keys, to save SQL statements. */
const batchKeys = 128;

/** A RangeRequest, converted to the form that `RangeRun` executes. */
interface RangePlan {
  readonly range: KeyRange;
  /** 0 = no limit. */
  readonly limit: number;
  readonly countOnly: boolean;
  readonly keysOnly: boolean;
  /**
   * True when records can be returned in key order as they are found. Otherwise all matching keys are
   * collected and sorted first.
   */
  readonly ordered: boolean;
  readonly target: Target;
  readonly descending: boolean;
  readonly minMod: Revision;
  readonly maxMod: Revision;
  readonly minCreate: Revision;
  readonly maxCreate: Revision;
  /**
   * How many matching keys to collect before sorting. It is finite only if the request has a limit, but neither a
   * sort order nor filters. In that case etcd, too, applies the limit before it sorts.
   */
  readonly gatherMax: number;
}

/** Converts a filter such as `min_mod_revision` to a number. Returns `off` for 0, which means no filter. */
function bound(value: bigint, off: number): number {
  return value === 0n ? off : Number(value);
}

export function planOf(request: RangeRequest): RangePlan {
  const { sortOrder, sortTarget: target } = request;
  const limit = request.limit > 0n ? Number(request.limit) : 0;
  const filtered =
    request.minModRevision !== 0n ||
    request.maxModRevision !== 0n ||
    request.minCreateRevision !== 0n ||
    request.maxCreateRevision !== 0n;
  const natural = target === Target.KEY && sortOrder !== Order.DESCEND;
  const cutsFirst = sortOrder === Order.NONE && !filtered && limit > 0;
  return {
    range: keyRange(request.key, request.rangeEnd),
    limit,
    countOnly: request.countOnly,
    keysOnly: request.keysOnly,
    ordered: natural && !filtered,
    target,
    descending: sortOrder === Order.DESCEND,
    minMod: bound(request.minModRevision, -Infinity),
    maxMod: bound(request.maxModRevision, Infinity),
    minCreate: bound(request.minCreateRevision, -Infinity),
    maxCreate: bound(request.maxCreateRevision, Infinity),
    gatherMax: cutsFirst ? limit + 1 : Infinity,
  };
}

export function passesFilters(plan: RangePlan, mod: Revision, create: Revision): boolean {
  return mod >= plan.minMod && mod <= plan.maxMod && create >= plan.minCreate && create <= plan.maxCreate;
}

/** Returns the revision to read at, for a range outside a transaction. Throws `futureRev` or `compacted`. */
export function readRevision(store: MvccStore, asked: bigint, newest: Revision): Revision {
  if (asked > BigInt(newest)) throw refuse("futureRev");
  const revision = asked <= 0n ? newest : Number(asked);
  if (revision < store.compactedRevision) throw refuse("compacted");
  return revision;
}

/**
 * Executes one range request. `revision` is the store's revision as the reader sees it, including a transaction's own
 * writes. If other work runs between calls of `next`, the caller must pin revision `at` against compaction.
 */
export class RangeRun implements SlicedRange {
  readonly #plan: RangePlan;
  #phase: "gather" | "emit" | "count" | "done";
  /** The key at which the next `#walk` over the key index starts. */
  #from: string;
  #count = 0;
  #countKnown = false;
  /** Number of records that may still be returned. */
  #left: number;
  #more = false;
  #gathered = 0;
  readonly #runs: SortedRuns;
  /** Database row numbers that were taken from `#runs` but did not fit into the last slice. They are read next. */
  #unread: readonly number[] = [];
  /** True if the range is read by `all()`, not in slices. Such a range is small, so its records are cached. */
  #atOnce = false;
  /** The records that {@link measure} has found so far. */
  #measured: { records: number; bytes: number; longestRecordBytes: number } | undefined;
  sortedBytes = 0;

  constructor(
    readonly store: MvccStore,
    request: RangeRequest,
    readonly revision: Revision,
    readonly at: Revision,
    readonly onClose: () => void = () => {},
  ) {
    const plan = planOf(request);
    this.#plan = plan;
    this.#from = plan.range.low;
    this.#left = plan.limit === 0 ? Infinity : plan.limit;
    this.#runs = new SortedRuns(plan.descending);
    if (at >= store.writingRevision) {
      // At the newest revision, the key index can count the keys without visiting them.
      this.#count = store.index.countLive(plan.range.low, plan.range.high);
      this.#countKnown = true;
    }
    this.#phase = plan.countOnly ? "count" : plan.ordered ? "emit" : "gather";
  }

  close(): void {
    this.#phase = "done";
    this.onClose();
  }

  get isMeasurable(): boolean {
    const { ordered, countOnly, keysOnly } = this.#plan;
    return ordered && !countOnly && !keysOnly;
  }

  measure(keysMax: number): RangeSize | undefined {
    const found = (this.#measured ??= { records: 0, bytes: 0, longestRecordBytes: 0 });
    let visited = 0;
    let isDone = true;
    if (found.records === this.#left) isDone = this.#countRest(keysMax);
    else {
      this.#walk((key, entry) => {
        if (entry.sequenceAt(this.at) > 0) {
          const bytes = entry.bytesAt(this.at);
          found.records++;
          found.bytes += 1 + varintSize(bytes) + bytes;
          found.longestRecordBytes = Math.max(found.longestRecordBytes, bytes);
          if (!this.#countKnown) this.#count++;
        }
        if (found.records < this.#left && ++visited < keysMax) return true;
        this.#from = `${key}\0`;
        isDone = false;
        return false;
      });
    }
    if (!isDone) return undefined;
    this.#from = this.#plan.range.low;
    this.#countKnown = true;
    return { ...found, count: this.#count, more: this.#count > found.records };
  }

  next(keysMax: number, bytesMax: number): RangeSlice {
    const { done, records, count, more } = this.nextLazily(keysMax, bytesMax);
    return { done, records: records.map(unpack), count, more };
  }

  nextLazily(keysMax: number, bytesMax: number): RangeSlice<LazyRecord> {
    const records: LazyRecord[] = [];
    if (this.#phase === "gather") this.#gather(keysMax, bytesMax);
    else if (this.#phase === "emit") {
      if (this.#plan.ordered) this.#emitOrdered(records, keysMax, bytesMax);
      else this.#emitSorted(records, keysMax, bytesMax);
    } else if (this.#phase === "count" && this.#countRest(keysMax)) this.#finish();
    const done = this.#phase === "done";
    return { done, records, count: this.#count, more: done && this.#more };
  }

  /** Reads the whole range at once. */
  all(): RangeSlice {
    this.#atOnce = true;
    if (this.#phase === "emit" && this.#countKnown && !this.#plan.keysOnly) return this.#allNewest();
    const records: Uint8Array[] = [];
    for (;;) {
      const slice = this.next(Infinity, Infinity);
      if (slice.done && records.length === 0) return slice;
      for (const record of slice.records) records.push(record);
      if (slice.done) return { ...slice, records };
    }
  }

  /** Fast path for the most common range: current values in key order, read without slices. */
  #allNewest(): RangeSlice {
    const sequences: number[] = [];
    const limit = this.#left;
    this.#walk((_, entry) => !entry.live || sequences.push(entry.sequence) < limit);
    const records = this.store.rows.readMany(sequences, true);
    this.#finish();
    return { done: true, records, count: this.#count, more: this.#more };
  }

  #emitOrdered(records: LazyRecord[], keysMax: number, bytesMax: number): void {
    let keys = keysMax;
    let bytes = bytesMax;
    while (this.#left > 0 && keys > 0 && bytes > 0) {
      const batch = this.#walkOn(Math.min(batchKeys, this.#left), keys, bytes);
      for (const record of batch.records) {
        bytes -= record.length;
        records.push(record);
      }
      keys -= batch.visited;
      this.#left -= batch.records.length;
      if (!this.#countKnown) this.#count += batch.records.length;
      if (batch.ended) {
        this.#finish();
        return;
      }
    }
    if (this.#left > 0) return;
    if (this.#countKnown) this.#finish();
    else this.#phase = "count";
  }

  /**
   * Visits the range's keys in the key index, starting at `#from`. `visit` must expect deleted keys: even `walkLive`
   * does not skip all of them.
   */
  #walk(visit: (key: string, entry: KeyEntry) => boolean): void {
    const { index, writingRevision } = this.store;
    const { high } = this.#plan.range;
    if (this.at >= writingRevision) index.walkLive(this.#from, high, visit);
    else index.walk(this.#from, high, visit);
  }

  /**
   * Returns the next records in key order. Stops after `want` records, `visitsMax` visited keys or about `bytesMax`
   * bytes, whichever comes first.
   */
  #walkOn(
    want: number,
    visitsMax: number,
    bytesMax: number,
  ): { records: LazyRecord[]; visited: number; ended: boolean } {
    const { keysOnly } = this.#plan;
    const sequences: number[] = [];
    /**
     * For `keysOnly`: the results that the key index can supply without a database read, by their place in `records`.
     */
    const made = new Map<number, Uint8Array>();
    let bytes = 0;
    let visited = 0;
    let last = "";
    let ended = true;
    this.#walk((key, entry) => {
      visited++;
      last = key;
      const sequence = entry.sequenceAt(this.at);
      if (sequence > 0) {
        if (keysOnly && entry.main <= this.at) {
          const { create, main, version, lease } = entry;
          const record = encodeRecord(
            fromBinaryString(key),
            create,
            main,
            version,
            emptyBytes,
            lease?.encodedId,
          );
          made.set(made.size + sequences.length, record);
        } else {
          sequences.push(sequence);
          bytes += entry.bytesAt(this.at);
        }
      }
      ended = made.size + sequences.length < want && visited < visitsMax && bytes < bytesMax;
      return ended;
    });
    if (!ended) this.#from = `${last}\0`;
    const stored = this.#read(sequences, Infinity);
    if (!keysOnly) return { records: stored, visited, ended };
    const records: LazyRecord[] = [];
    for (let at = 0, next = 0; at < made.size + stored.length; at++)
      records.push(made.get(at) ?? withoutValue(unpack(stored[next++]!)));
    return { records, visited, ended };
  }

  #read(sequences: readonly number[], bytesMax: number): LazyRecord[] {
    const { rows } = this.store;
    return this.#atOnce ? rows.readMany(sequences, true) : rows.readSome(sequences, bytesMax);
  }

  /** Ends the read. Call this only when `#count` is final. */
  #finish(): void {
    const { limit, ordered, countOnly } = this.#plan;
    if (!countOnly && limit > 0) this.#more = (ordered ? this.#count : this.#gathered) > limit;
    this.#phase = "done";
    this.onClose();
  }

  /** Counts some of the keys from `#from` on. Returns true when `#count` is final. */
  #countRest(keysMax: number): boolean {
    if (this.#countKnown) return true;
    const { count, next } = this.store.index.countAt(this.#from, this.#plan.range.high, this.at, keysMax);
    this.#count += count;
    if (next === undefined) this.#countKnown = true;
    else this.#from = next;
    return this.#countKnown;
  }

  /**
   * Collects the matching keys for sorting. If that requires database reads, it works in small steps, so that large
   * values do not take it far beyond `bytesMax`.
   */
  #gather(keysMax: number, bytesMax: number): void {
    const { rows, writingRevision } = this.store;
    const readsRecords = this.#plan.target === Target.VALUE || this.at < writingRevision;
    const fitting = readsRecords ? Math.floor(bytesMax / Math.max(1, rows.longestBytes)) : keysMax;
    const step = Math.max(1, Math.min(keysMax, fitting));
    let readBytes = 0;
    for (let left = keysMax; left > 0 && readBytes < bytesMax && this.#phase === "gather"; left -= step) {
      readBytes += this.#gatherSome(Math.min(step, left));
    }
  }

  /** Visits up to `keysMax` keys and collects those that match. Returns how many bytes of records it read. */
  #gatherSome(keysMax: number): number {
    const plan = this.#plan;
    const filtersCreate = plan.minCreate !== -Infinity || plan.maxCreate !== Infinity;
    const filtersMod = plan.minMod !== -Infinity || plan.maxMod !== Infinity;
    /**
     * Keys that must be read from the database before they can be filtered or sorted. The key index is not enough for
     * sorting by value, or for an old version of a key.
     */
    const old: Omit<Candidate, "rank">[] = [];
    const run: Candidate[] = [];
    let visited = 0;
    let last = "";
    let ended = true;
    this.#walk((key, entry) => {
      visited++;
      last = key;
      const sequence = entry.sequenceAt(this.at);
      if (sequence > 0) {
        if (!this.#countKnown) this.#count++;
        if (this.#gathered + run.length + old.length < plan.gatherMax) {
          const position = this.#runs.nextPosition();
          const newest = entry.main <= this.at;
          const simple = plan.target === Target.KEY && !filtersCreate && !filtersMod;
          if (simple) run.push({ sequence, position, rank: position });
          else if (newest && plan.target !== Target.VALUE) {
            if (passesFilters(plan, entry.main, entry.create)) {
              const rank = rankOf(plan.target, position, entry.version, entry.create, entry.main);
              run.push({ sequence, position, rank });
            }
          } else if (!newest || passesFilters(plan, entry.main, entry.create)) {
            old.push({ sequence, position });
          }
        } else if (this.#countKnown) {
          // The limit is reached and the count is known, so the rest need not be visited.
          return false;
        }
      }
      ended = visited < keysMax;
      return ended;
    });
    let bytes = 0;
    if (old.length > 0) {
      const sequences = old.map(({ sequence }) => sequence);
      const records = this.store.rows.readMany(sequences, this.#atOnce);
      old.forEach(({ sequence, position }, at) => {
        const record = records[at]!;
        bytes += record.length;
        const { create, mod, version } = parseRecord(record);
        if (!passesFilters(plan, mod, create)) return;
        const rank =
          plan.target === Target.VALUE
            ? recordValue(record)
            : rankOf(plan.target, position, version, create, mod);
        run.push({ sequence, position, rank });
        if (plan.target === Target.VALUE) this.sortedBytes += record.length;
      });
    }
    this.#gathered += run.length;
    // Each waiter of a lock asks for the oldest key, and for the one before its own.
    if (plan.limit === 1) this.#runs.addFirst(run);
    else this.#runs.add(run);
    if (ended) this.#phase = "emit";
    else this.#from = `${last}\0`;
    return bytes;
  }

  #emitSorted(records: LazyRecord[], keysMax: number, bytesMax: number): void {
    let bytes = 0;
    while (this.#left > 0 && records.length < keysMax && bytes < bytesMax) {
      const sequences =
        this.#unread.length > 0 ? this.#unread : this.#runs.take(Math.min(batchKeys, this.#left));
      if (sequences.length === 0) {
        this.#left = 0;
        break;
      }
      const found = this.#read(sequences, bytesMax - bytes);
      for (const record of found) {
        bytes += record.length;
        records.push(this.#plan.keysOnly ? withoutValue(unpack(record)) : record);
      }
      this.#unread = sequences.slice(found.length);
      this.#left -= found.length;
    }
    if (this.#left === 0) this.#finish();
  }
}

function rankOf(target: Target, position: number, version: number, create: number, mod: number): number {
  switch (target) {
    case Target.VERSION:
      return version;
    case Target.CREATE:
      return create;
    case Target.MOD:
      return mod;
    default:
      return position;
  }
}
