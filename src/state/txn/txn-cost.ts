/**
 * Decides whether a transaction is within the limits on its response and on the data that it scans, before anything is
 * written. All members reach the same decision: the measurement ignores how far physical compaction has progressed.
 */
import { toBinaryString } from "../../base/bytes";
import type { RefusalName } from "../../base/errors";
import type { Revision } from "../../base/ids";
import {
  type DeleteRangeRequest,
  type PutRequest,
  type RangeRequest,
  RangeRequest_SortTarget as SortTarget,
  type RequestOp,
  type TxnRequest,
} from "../../proto/gen/etcd/rpc_pb";
import { DeletedKeys } from "./deleted-keys";
import type { KeyEntry } from "../mvcc/key-entry";
import { keyRange, type KeyRange } from "../mvcc/key-range";
import { passesFilters, planOf } from "../mvcc/range";
import type { MvccStore } from "../mvcc/store";
import { batchKeys, type Slice, spend, type Steps } from "../slices";

export interface TxnLimits {
  readonly responseBytes: number;
  readonly scanBytes: number;
  /** The refusal of a larger response, if it is not `responseTooLarge`. */
  readonly tooLarge?: RefusalName;
}

/** Each key-value counts with this much on top of its encoded size, so that many tiny keys are limited too. */
export const keyOverheadBytes = 128;
/** An upper bound for the fields of an encoded KeyValue other than the bytes of its key and value. */
const recordFieldsBytesMax = 64;
/** {@link costBound} looks up the size of this many key ranges (30 µs each) and keys. For more it assumes the worst. */
const boundedRangesMax = 128;
const boundedKeysMax = 2_048;
/** It also assumes the worst for the first keys, up to this many bytes. That saves a typical transaction its lookups. */
const assumedBytesMax = 32 * 1024;

/**
 * Returns an upper bound for what {@link TxnCost} would measure in any branch, without visiting keys. It differs between
 * members, so it may only be used to skip the measurement.
 */
export function costBound(store: MvccStore, txn: TxnRequest): TxnLimits {
  const longestBytes = store.rows.longestBytes + keyOverheadBytes;
  const sum = { responseBytes: 0, scanBytes: 0, putBytes: 0, reads: 0, keys: 0, ranges: 0 };
  const boundOfKey = (key: Uint8Array): number => {
    if (++sum.keys > boundedKeysMax || sum.keys * longestBytes <= assumedBytesMax) return longestBytes;
    const entry = store.index.find(toBinaryString(key));
    return Math.min(
      longestBytes,
      keyOverheadBytes + (entry === undefined ? 0 : entry.bytes + entry.olderBytes),
    );
  };
  const scan = (key: Uint8Array, rangeEnd: Uint8Array): number => {
    let bytes = Infinity;
    if (rangeEnd.length === 0) bytes = boundOfKey(key);
    else if (++sum.ranges <= boundedRangesMax) {
      const { low, high } = keyRange(key, rangeEnd);
      const usage = store.index.usage(low, high);
      bytes = usage.bytes + usage.historyBytes + usage.versions * keyOverheadBytes;
    }
    sum.scanBytes += bytes;
    return bytes;
  };
  const addOperation = ({ request: op }: RequestOp): void => {
    if (op.case === "requestRange") {
      const { key, rangeEnd, limit, sortTarget } = op.value;
      const bytes = scan(key, rangeEnd);
      const isLimited = limit > 0n && sortTarget !== SortTarget.VALUE;
      sum.responseBytes += isLimited ? Math.min(bytes, Number(limit) * longestBytes) : bytes;
      sum.reads++;
    } else if (op.case === "requestPut") {
      const { key, value, prevKv, ignoreValue } = op.value;
      sum.putBytes += key.length + value.length + recordFieldsBytesMax + keyOverheadBytes;
      const previousBytes = prevKv || ignoreValue ? boundOfKey(key) : 0;
      if (ignoreValue) sum.putBytes += previousBytes;
      sum.responseBytes += previousBytes;
    } else if (op.case === "requestDeleteRange" && op.value.prevKv) {
      sum.responseBytes += scan(op.value.key, op.value.rangeEnd);
      sum.reads++;
    } else if (op.case === "requestTxn") addTxn(op.value);
  };
  const addTxn = ({ compare, success, failure }: TxnRequest): void => {
    for (const { key, rangeEnd } of compare) scan(key, rangeEnd);
    success.forEach(addOperation);
    failure.forEach(addOperation);
  };
  addTxn(txn);
  const ownWritesBytes = sum.reads * sum.putBytes;
  return { responseBytes: sum.responseBytes + ownWritesBytes, scanBytes: sum.scanBytes + ownWritesBytes };
}

/** Returns a new {@link TxnCost}, or undefined if the transaction is certainly within the limits. */
export function measurerOf(
  store: MvccStore,
  txn: TxnRequest,
  at: Revision,
  slice: Slice,
  limits: TxnLimits,
): TxnCost | undefined {
  const { responseBytes, scanBytes } = costBound(store, txn);
  const fits = responseBytes <= limits.responseBytes && scanBytes <= limits.scanBytes;
  return fits ? undefined : new TxnCost(store, at, slice, limits);
}

/** A transaction that only deletes this range. It costs the same as the DeleteRange request. */
export function asTxn(value: DeleteRangeRequest): TxnRequest {
  const op: RequestOp = {
    $typeName: "etcdserverpb.RequestOp",
    request: { case: "requestDeleteRange", value },
  };
  return { $typeName: "etcdserverpb.TxnRequest", compare: [], success: [op], failure: [] };
}

/**
 * Measures the operations of one transaction, in the order in which they will run. The measured response is never smaller
 * than the real one.
 */
export class TxnCost {
  readonly #deleted = new DeletedKeys();
  readonly #puts: { readonly key: string; readonly bytes: number }[] = [];
  #responseBytes = 0;
  #scanBytes = 0;

  /** `at` is the store's revision before the transaction. */
  constructor(
    private readonly store: MvccStore,
    private readonly at: Revision,
    private readonly slice: Slice,
    private readonly limits: TxnLimits,
  ) {}

  /** The limit that the operations so far exceed, if any. */
  get refusal(): RefusalName | undefined {
    if (this.#responseBytes > this.limits.responseBytes) return this.limits.tooLarge ?? "responseTooLarge";
    return this.#scanBytes > this.limits.scanBytes ? "scanTooLarge" : undefined;
  }

  /** Counts one visited key, of which `bytes` were read. */
  scanned(entry: KeyEntry, bytes: number): void {
    // Physical compaction removes a key that was deleted up to the compacted revision. Some members still have it.
    if (entry.live || entry.main > this.store.compactedRevision) this.#scanBytes += keyOverheadBytes + bytes;
  }

  *add({ request: op }: RequestOp): Steps<void> {
    if (op.case === "requestRange") yield* this.#range(op.value);
    else if (op.case === "requestPut") this.#put(op.value);
    else if (op.case === "requestDeleteRange") yield* this.#delete(op.value);
    yield* spend(this.slice, 1);
  }

  #put({ key: keyBytes, value, prevKv, ignoreValue }: PutRequest): void {
    const key = toBinaryString(keyBytes);
    const entry = this.store.index.find(key);
    const previousBytes = entry?.live === true ? entry.bytes : 0;
    // A value that `ignore_value` copies stays in memory like a response, until watchers have the event.
    if (prevKv || ignoreValue) this.#responseBytes += previousBytes + keyOverheadBytes;
    const valueBytes = ignoreValue ? previousBytes : value.length;
    this.#puts.push({ key, bytes: key.length + valueBytes + recordFieldsBytesMax });
  }

  *#delete(request: DeleteRangeRequest): Steps<void> {
    if (request.prevKv) {
      const range = keyRange(request.key, request.rangeEnd);
      yield* this.#ownPutsIn(range, true);
      yield* this.#walk(range, (key, entry) => {
        this.scanned(entry, 0);
        if (entry.live && !this.#deleted.has(key)) this.#responseBytes += entry.bytes + keyOverheadBytes;
        return 0;
      });
    }
    this.#deleted.add(request);
  }

  *#range(request: RangeRequest): Steps<void> {
    const store = this.store;
    const plan = planOf(request);
    const seesOwnWrites = request.revision <= 0n;
    const at = seesOwnWrites ? this.at : Number(request.revision);
    if (seesOwnWrites) {
      // The key index counts the keys of the newest revision without visiting them.
      if (plan.countOnly) return;
      yield* this.#ownPutsIn(plan.range, !plan.keysOnly || plan.target === SortTarget.VALUE);
    }
    // Sorting by value keeps all values in memory, whatever is returned.
    const holdsValues = plan.target === SortTarget.VALUE;
    const limit = plan.countOnly ? 0 : plan.limit === 0 || holdsValues ? Infinity : plan.limit;
    const before = this.#responseBytes;
    const matched = { keys: 0, bytes: 0, largestBytes: 0 };
    yield* this.#walk(plan.range, (key, entry) => {
      const isFull = plan.ordered && matched.keys >= limit;
      if (isFull && seesOwnWrites) return undefined;
      const sequence = entry.sequenceAt(at);
      if (sequence === 0 || isFull || plan.countOnly || (seesOwnWrites && this.#deleted.has(key))) {
        this.scanned(entry, 0);
        return 0;
      }
      // The key index has the size and the revisions of the newest version only.
      const isOld = entry.main > at;
      const recordBytes = isOld ? store.rows.readOnce(sequence).length : entry.bytes;
      const { create, mod } = store.view(entry, at)!;
      const readsRecord = isOld || holdsValues || (plan.keysOnly && !plan.ordered && matched.keys < limit);
      this.scanned(entry, readsRecord ? recordBytes : 0);
      if (passesFilters(plan, mod, create)) {
        const withValue = !plan.keysOnly || holdsValues;
        const bytes =
          keyOverheadBytes +
          (withValue ? recordBytes : Math.min(recordBytes, key.length + recordFieldsBytesMax));
        matched.keys++;
        matched.bytes += bytes;
        matched.largestBytes = Math.max(matched.largestBytes, bytes);
        // With a sort order, the limit may select any of the keys.
        this.#responseBytes = before + Math.min(matched.bytes, limit * matched.largestBytes);
      }
      return isOld ? 2 * recordBytes : 0;
    });
  }

  *#ownPutsIn({ low, high }: KeyRange, withValues: boolean): Steps<void> {
    for (const { key, bytes } of this.#puts) {
      if (key < low || (high !== undefined && key >= high)) continue;
      this.#responseBytes += keyOverheadBytes + (withValues ? bytes : key.length + recordFieldsBytesMax);
    }
    this.#scanBytes += this.#puts.length * keyOverheadBytes;
    yield* spend(this.slice, this.#puts.length >> 6);
  }

  /** Visits keys until a limit is exceeded. `visit` returns how many bytes it has read, or undefined to stop. */
  *#walk(range: KeyRange, visit: (key: string, entry: KeyEntry) => number | undefined): Steps<void> {
    for (let from: string | undefined = range.low; from !== undefined;) {
      const start: string = from;
      let keys = 0;
      let bytes = 0;
      from = undefined;
      this.store.index.walk(start, range.high, (key, entry) => {
        const readBytes = this.refusal === undefined ? visit(key, entry) : undefined;
        if (readBytes === undefined) return false;
        bytes += readBytes;
        if (++keys < batchKeys && readBytes === 0) return true;
        from = `${key}\0`;
        return false;
      });
      // Visiting a key in the index costs far less than writing one, which is the unit of a slice.
      yield* spend(this.slice, 1 + (keys >> 4), bytes);
    }
  }
}
