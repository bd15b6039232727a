/**
 * Executes transactions and range deletes (E9, E10). A DeleteRange request outside a transaction uses this code too.
 * The work is done by generators that yield after each slice of keys. Small requests finish without yielding.
 */
import { create, fromBinary } from "@bufbuild/protobuf";
import { InvariantError } from "../assert";
import { compareBytes, emptyBytes, toBinaryString } from "../bytes";
import type { RefusalName } from "../errors";
import type { Revision } from "../ids";
import { decodeUsual } from "../proto/codec/decode";
import { type KeyValue, KeyValueSchema } from "../proto/gen/etcd/kv_pb";
import {
  type Compare,
  Compare_CompareResult as Result,
  Compare_CompareTarget as Target,
  DeleteRangeResponseSchema,
  type DeleteRangeRequest,
  type PutResponse,
  type PutRequest,
  type RangeRequest,
  RangeResponseSchema,
  type RequestOp,
  type ResponseHeader,
  type ResponseOp,
  ResponseOpSchema,
  type TxnRequest,
  type TxnResponse,
  TxnResponseSchema,
} from "../proto/gen/etcd/rpc_pb";
import type { KeyEntry } from "./mvcc/key-entry";
import { keyRange, type KeyRange } from "./mvcc/key-range";
import { KeyRanges } from "./mvcc/key-ranges";
import { RangeRun } from "./mvcc/range";
import { recordValue } from "./mvcc/record";
import type { MvccStore, VersionView } from "./mvcc/store";

/** A read-only transaction that runs in slices at a pinned revision. Call `next` until it returns the response. */
export interface SlicedTxn {
  next(): TxnResponse | undefined;
  close(): void;
}

/**
 * Limits the work between two yields while a large entry is applied. Each slice may handle `keys` keys. `left` is how
 * many the current slice may still handle.
 */
export interface Slice {
  readonly keys: number;
  left: number;
}

/** Work that may take several slices. */
export type Steps<Outcome> = Generator<undefined, Outcome, undefined>;

export function* spend(slice: Slice, keys: number): Steps<void> {
  slice.left -= keys;
  if (slice.left > 0) return;
  yield undefined;
  slice.left = slice.keys;
}

/** A slice ends once it has read this many bytes of key-value records. */
const sliceBytes = 1024 ** 2;
/** Number of keys handled between two checks of whether to yield. */
const batchKeys = 256;

interface DeleteOutcome {
  readonly deleted: number;
  readonly previous: Uint8Array[];
}

/** Deletes the live keys of a range, in key order. */
export function* deleteRange(
  store: MvccStore,
  range: KeyRange,
  withPrevious: boolean,
  slice: Slice,
): Steps<DeleteOutcome> {
  const previous: Uint8Array[] = [];
  let deleted = 0;
  const { rows } = store;
  const fitting = withPrevious ? Math.floor(sliceBytes / Math.max(1, rows.longestBytes)) : batchKeys;
  const batch = Math.max(1, Math.min(batchKeys, slice.keys, fitting));
  let unspentBytes = sliceBytes;
  for (let from = range.low; ;) {
    const { keys, entries } = store.liveKeys(range, from, batch);
    if (withPrevious) {
      const sequences = entries.map(({ sequence }) => sequence);
      for (const record of rows.readMany(sequences, false)) {
        previous.push(record);
        unspentBytes -= record.length;
      }
    }
    for (const key of keys) store.delete(key);
    deleted += keys.length;
    if (keys.length < batch) return { deleted, previous };
    from = `${keys.at(-1)!}\0`;
    yield* spend(slice, unspentBytes > 0 ? keys.length : slice.keys);
    if (unspentBytes <= 0) unspentBytes = sliceBytes;
  }
}

/**
 * Prepares a put. Returns the value and the lease to write, plus the previous key-value if `prev_kv` is set. Returns
 * `refused` if the put must fail.
 */
export function resolvePut(
  store: MvccStore,
  request: PutRequest,
  key: string,
):
  | { readonly refused: RefusalName }
  | {
      readonly refused: undefined;
      readonly previous: Uint8Array | undefined;
      readonly value: Uint8Array;
      readonly lease: KeyEntry["lease"];
    } {
  const { ignoreValue, ignoreLease, prevKv } = request;
  let lease: KeyEntry["lease"];
  if (request.lease !== 0n) {
    lease = store.leases.get(request.lease);
    if (lease === undefined) return { refused: "leaseNotFound" };
  }
  if (!ignoreValue && !ignoreLease && !prevKv) {
    return { refused: undefined, previous: undefined, value: request.value, lease };
  }
  const entry = store.index.find(key);
  const live = entry !== undefined && entry.live ? entry : undefined;
  if (live === undefined && (ignoreValue || ignoreLease)) return { refused: "keyNotFound" };
  const previous =
    live === undefined || !(ignoreValue || prevKv) ? undefined : store.rows.read(live.sequence);
  return {
    refused: undefined,
    previous: prevKv ? previous : undefined,
    value: ignoreValue ? recordValue(previous!) : request.value,
    lease: ignoreLease ? live?.lease : lease,
  };
}

/**
 * Runs a transaction. Its comparisons read the store at revision `at`. In a read-only transaction, `at` may be an old
 * revision.
 */
export class TxnRun {
  /** One flag per transaction, true if its success branch runs. The outermost comes first, then the nested ones. */
  readonly #path: boolean[] = [];
  #next = 0;

  constructor(
    readonly store: MvccStore,
    readonly request: TxnRequest,
    readonly at: Revision,
    readonly slice: Slice,
    readonly mode: "write" | "read",
  ) {}

  /**
   * Fast path for Kubernetes' usual write: a transaction whose single-key comparisons all succeed, followed by one
   * put. For any other transaction, this method changes nothing and returns undefined.
   */
  runGuardedPut(): TxnResponse | undefined {
    const { compare, success } = this.request;
    const op = success[0]?.request;
    if (success.length !== 1 || op?.case !== "requestPut") return undefined;
    for (const one of compare) if (one.rangeEnd.length > 0 || !this.#holdsForKey(one)) return undefined;
    const value = this.#put(op.value);
    if (typeof value === "string") return undefined;
    return {
      $typeName: "etcdserverpb.TxnResponse",
      header: header(this.#newest()),
      succeeded: true,
      responses: [{ $typeName: "etcdserverpb.ResponseOp", response: { case: "responsePut", value } }],
    };
  }

  *run(): Steps<
    { readonly refused: RefusalName } | { readonly refused: undefined; readonly response: TxnResponse }
  > {
    yield* this.#decide(this.request);
    const refused = this.#check(this.request, { next: 0 }, new Overlay(this.store));
    if (refused !== undefined) return { refused };
    const response = create(TxnResponseSchema);
    yield* this.#execute(this.request, response);
    response.header = header(this.#newest());
    return { refused: undefined, response };
  }

  #newest(): Revision {
    return this.mode === "write" ? this.store.writingRevision : this.at;
  }

  /** Evaluates all comparisons, those of nested transactions too, before any operation runs. */
  *#decide(txn: TxnRequest): Steps<void> {
    let succeeded = true;
    for (const compare of txn.compare) {
      if (!(yield* this.#holds(compare))) {
        succeeded = false;
        break;
      }
    }
    this.#path.push(succeeded);
    for (const op of succeeded ? txn.success : txn.failure) {
      if (op.request.case === "requestTxn") yield* this.#decide(op.request.value);
    }
  }

  *#holds(compare: Compare): Steps<boolean> {
    const range = keyRange(compare.key, compare.rangeEnd);
    const { store, at } = this;
    if (range.single) return this.#holdsForKey(compare);
    let found = false;
    const batchMax = Math.min(batchKeys, this.slice.keys);
    for (let from = range.low; ;) {
      const batch: { key: string; entry: KeyEntry }[] = [];
      store.index.walk(from, range.high, (key, entry) => batch.push({ key, entry }) < batchMax);
      for (const { entry } of batch) {
        const view = store.view(entry, at);
        if (view === undefined) continue;
        found = true;
        if (!this.#holdsFor(compare, view)) return false;
      }
      if (batch.length < batchMax) break;
      from = `${batch.at(-1)!.key}\0`;
      yield* spend(this.slice, batch.length);
    }
    return found || this.#holdsAbsent(compare);
  }

  #holdsForKey(compare: Compare): boolean {
    const { store, at } = this;
    const view = store.view(store.index.find(toBinaryString(compare.key)), at);
    return view === undefined ? this.#holdsAbsent(compare) : this.#holdsFor(compare, view);
  }

  #holdsAbsent(compare: Compare): boolean {
    // A missing key has no value to compare with, so not even "not equal" is true.
    if (compare.target === Target.VALUE) return false;
    return this.#holdsFor(compare, { sequence: 0, create: 0, mod: 0, version: 0, lease: 0n });
  }

  #holdsFor({ target, result, targetUnion: given }: Compare, view: VersionView): boolean {
    let order = 0;
    switch (target) {
      case Target.VALUE: {
        const value = given.case === "value" ? given.value : emptyBytes;
        order = compareBytes(recordValue(this.store.rows.read(view.sequence)), value);
        break;
      }
      case Target.VERSION:
        order = orderOf(BigInt(view.version), given.case === "version" ? given.value : 0n);
        break;
      case Target.CREATE:
        order = orderOf(BigInt(view.create), given.case === "createRevision" ? given.value : 0n);
        break;
      case Target.MOD:
        order = orderOf(BigInt(view.mod), given.case === "modRevision" ? given.value : 0n);
        break;
      case Target.LEASE:
        order = orderOf(view.lease, given.case === "lease" ? given.value : 0n);
        break;
      default:
        break;
    }
    switch (result) {
      case Result.EQUAL:
        return order === 0;
      case Result.NOT_EQUAL:
        return order !== 0;
      case Result.GREATER:
        return order > 0;
      case Result.LESS:
        return order < 0;
      default:
        return true;
    }
  }

  /** Returns the reason if the transaction must be refused. Nothing is written before this check. */
  #check(txn: TxnRequest, cursor: { next: number }, overlay: Overlay): RefusalName | undefined {
    const branch = this.#path[cursor.next++] ? txn.success : txn.failure;
    for (const { request: op } of branch) {
      let refused: RefusalName | undefined;
      if (op.case === "requestRange") refused = this.#checkRange(op.value);
      else if (op.case === "requestPut") refused = overlay.put(op.value);
      else if (op.case === "requestDeleteRange") overlay.delete(op.value);
      else if (op.case === "requestTxn") refused = this.#check(op.value, cursor, overlay);
      if (refused !== undefined) return refused;
    }
    return undefined;
  }

  /**
   * Checks the revision of a range inside a transaction. As in etcd, a negative revision can cause the error
   * `compacted` here. Outside a transaction, a negative revision always means the newest revision (E10).
   */
  #checkRange({ revision }: RangeRequest): RefusalName | undefined {
    if (revision === 0n) return undefined;
    if (revision > BigInt(this.at)) return "futureRev";
    return revision < BigInt(this.store.compactedRevision) ? "compacted" : undefined;
  }

  *#execute(txn: TxnRequest, response: TxnResponse): Steps<void> {
    response.succeeded = this.#path[this.#next++]!;
    for (const op of response.succeeded ? txn.success : txn.failure) {
      response.responses.push(create(ResponseOpSchema, { response: yield* this.#do(op) }));
    }
  }

  #put(request: PutRequest): PutResponse | RefusalName {
    const key = toBinaryString(request.key);
    const put = resolvePut(this.store, request, key);
    if (put.refused !== undefined) return put.refused;
    this.store.put(key, request.key, put.value, put.lease);
    const response: PutResponse = {
      $typeName: "etcdserverpb.PutResponse",
      header: header(this.store.writingRevision),
    };
    if (put.previous !== undefined) response.prevKv = keyValueOf(put.previous);
    return response;
  }

  *#do({ request: op }: RequestOp): Steps<ResponseOp["response"]> {
    switch (op.case) {
      case "requestRange": {
        const newest = this.#newest();
        const at = op.value.revision > 0n ? Number(op.value.revision) : newest;
        const run = new RangeRun(this.store, op.value, newest, at);
        const value = create(RangeResponseSchema, { header: header(newest) });
        for (;;) {
          const slice = run.next(this.slice.keys, sliceBytes);
          for (const record of slice.records) value.kvs.push(keyValueOf(record));
          if (slice.done) {
            value.count = BigInt(slice.count);
            value.more = slice.more;
            yield* spend(this.slice, slice.records.length);
            return { case: "responseRange", value };
          }
          yield* spend(this.slice, this.slice.keys);
        }
      }
      case "requestPut": {
        const value = this.#put(op.value);
        // This put cannot fail, because `#check` validated all operations before the transaction began to write.
        if (typeof value === "string")
          throw new InvariantError(`a put that was checked is refused: ${value}`);
        return { case: "responsePut", value };
      }
      case "requestDeleteRange": {
        const { key, rangeEnd, prevKv } = op.value;
        const outcome = yield* deleteRange(this.store, keyRange(key, rangeEnd), prevKv, this.slice);
        const value = create(DeleteRangeResponseSchema, {
          header: header(this.#newest()),
          deleted: BigInt(outcome.deleted),
          prevKvs: outcome.previous.map(keyValueOf),
        });
        return { case: "responseDeleteRange", value };
      }
      case "requestTxn": {
        const value = create(TxnResponseSchema, { header: header(0) });
        yield* this.#execute(op.value, value);
        return { case: "responseTxn", value };
      }
      default:
        return { case: undefined };
    }
  }
}

/**
 * Used while a transaction is checked, before it runs. Tracks which keys its operations so far would delete. A later
 * put of such a key must fail if it sets `ignore_value` or `ignore_lease`.
 */
class Overlay {
  readonly #deleted = new KeyRanges();
  /** The lowest start key of any open-ended delete (`range_end` "\0") so far. */
  #deletedFrom: string | undefined = undefined;
  readonly #store: MvccStore;

  constructor(store: MvccStore) {
    this.#store = store;
  }

  delete({ key, rangeEnd }: DeleteRangeRequest): void {
    const { low, high } = keyRange(key, rangeEnd);
    if (high !== undefined) this.#deleted.add(low, high);
    else if (this.#deletedFrom === undefined || low < this.#deletedFrom) this.#deletedFrom = low;
  }

  put({ key, lease, ignoreValue, ignoreLease }: PutRequest): RefusalName | undefined {
    if (ignoreValue || ignoreLease) {
      const name = toBinaryString(key);
      // This transaction may already have deleted the key with an open-ended range. etcd's duplicate-key check does not
      // reject a put after such a delete (E10).
      if (this.#deletedFrom !== undefined && name >= this.#deletedFrom) return "keyNotFound";
      if (this.#deleted.holds(name)) return "keyNotFound";
      if (!this.#store.index.find(name)?.live) return "keyNotFound";
    }
    return lease !== 0n && this.#store.leases.get(lease) === undefined ? "leaseNotFound" : undefined;
  }
}

function header(revision: Revision): ResponseHeader {
  return {
    $typeName: "etcdserverpb.ResponseHeader",
    clusterId: 0n,
    memberId: 0n,
    revision: BigInt(revision),
    raftTerm: 0n,
  };
}

function keyValueOf(record: Uint8Array): KeyValue {
  return decodeUsual(KeyValueSchema, record) ?? fromBinary(KeyValueSchema, record);
}

function orderOf(a: bigint, b: bigint): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
