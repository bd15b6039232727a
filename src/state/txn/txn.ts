/**
 * Executes transactions and range deletes (E9, E10). A DeleteRange request outside a transaction uses this code too.
 * The work is done by generators that yield after each slice of keys. Small requests finish without yielding.
 */
import { create } from "@bufbuild/protobuf";
import { InvariantError } from "../../base/assert";
import { compareBytes, emptyBytes, toBinaryString } from "../../base/bytes";
import type { RefusalName } from "../../base/errors";
import type { Revision } from "../../base/ids";
import type { QuotaBreach } from "../../base/domain/quota";
import {
  type Compare,
  Compare_CompareResult as Result,
  Compare_CompareTarget as Target,
  DeleteRangeResponseSchema,
  type PutResponse,
  type PutRequest,
  type RangeRequest,
  type RangeResponse,
  RangeResponseSchema,
  type RequestOp,
  type ResponseHeader,
  type ResponseOp,
  ResponseOpSchema,
  type TxnRequest,
  type TxnResponse,
  TxnResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { DeletedKeys } from "./deleted-keys";
import type { KeyEntry } from "../mvcc/key-entry";
import { keyRange, type KeyRange } from "../mvcc/key-range";
import { RangeRun } from "../mvcc/range";
import { recordValue } from "../mvcc/record";
import type { MvccStore, VersionView } from "../mvcc/store";
import type { GrowthCheck } from "../quotas/growth";
import { keyValueOf, type ResponseRecords } from "./response-records";
import { batchKeys, type Slice, sliceBytes, spend, type Steps } from "../slices";
import { measurerOf, type TxnCost, type TxnLimits } from "./txn-cost";

/** A read-only transaction that runs in slices at a pinned revision. Call `next` until it returns the response. */
export interface SlicedTxn {
  next(): TxnResponse | undefined;
  close(): void;
}

/** The fast path evaluates its comparisons without yielding, and each may read a large value. */
const guardsMax = 4;

/** Deletes the live keys of a range, in key order. `previous` gets their records for as long as `records` wants more. */
export function* deleteRange(
  store: MvccStore,
  range: KeyRange,
  slice: Slice,
  previous?: { readonly records: ResponseRecords; add(record: Uint8Array): void },
): Steps<number> {
  let deleted = 0;
  const { rows } = store;
  for (let from = range.low; ;) {
    const reads = previous?.records.wantsMore === true;
    const fitting = reads ? Math.floor(sliceBytes / Math.max(1, rows.longestBytes)) : batchKeys;
    const batch = Math.max(1, Math.min(batchKeys, slice.keys, fitting));
    const { keys, entries } = store.liveKeys(range, from, batch);
    let bytes = 0;
    if (reads) {
      const sequences = entries.map(({ sequence }) => sequence);
      for (const record of rows.readMany(sequences, false)) {
        previous.add(record);
        bytes += record.length;
      }
    }
    for (const key of keys) store.delete(key);
    deleted += keys.length;
    yield* spend(slice, keys.length, bytes);
    if (keys.length < batch) return deleted;
    from = `${keys.at(-1)!}\0`;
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
  /** Set if {@link run} has refused with `quotaExceeded`. */
  breach: QuotaBreach | undefined;

  constructor(
    readonly store: MvccStore,
    readonly request: TxnRequest,
    readonly at: Revision,
    readonly slice: Slice,
    readonly mode: "write" | "read",
    private readonly growth?: GrowthCheck,
  ) {}

  /**
   * Fast path for Kubernetes' usual write: a transaction whose single-key comparisons all succeed, followed by one
   * put. For any other transaction, this method changes nothing and returns undefined.
   */
  runGuardedPut(): TxnResponse | undefined {
    const { compare, success } = this.request;
    const op = success[0]?.request;
    if (success.length !== 1 || op?.case !== "requestPut" || compare.length > guardsMax) return undefined;
    for (const one of compare) if (one.rangeEnd.length > 0 || !this.#holdsForKey(one)) return undefined;
    if (this.growth?.ofPut(op.value, toBinaryString(op.value.key)) !== undefined) return undefined;
    const put = this.#put(op.value);
    if (typeof put === "string") return undefined;
    const { response: value, previous } = put;
    if (previous !== undefined) value.prevKv = keyValueOf(previous);
    return {
      $typeName: "etcdserverpb.TxnResponse",
      header: header(this.#newest()),
      succeeded: true,
      responses: [{ $typeName: "etcdserverpb.ResponseOp", response: { case: "responsePut", value } }],
    };
  }

  /** Runs the transaction. Without `limits` it is not measured first. */
  *run(
    records: ResponseRecords,
    limits: TxnLimits | undefined,
  ): Steps<
    { readonly refused: RefusalName } | { readonly refused: undefined; readonly response: TxnResponse }
  > {
    const operations: RequestOp[] = [];
    const refused = yield* this.measure(limits, operations);
    if (refused !== undefined) return { refused };
    if (this.growth !== undefined) this.breach = yield* this.growth.ofOperations(operations, this.slice);
    if (this.breach !== undefined) return { refused: "quotaExceeded" };
    const response = create(TxnResponseSchema);
    yield* this.#execute(this.request, response, records);
    response.header = header(this.#newest());
    return { refused: undefined, response };
  }

  /** Returns what {@link run} would refuse with, other than a quota. Adds the operations that would run to `operations`. */
  *measure(limits: TxnLimits | undefined, operations: RequestOp[] = []): Steps<RefusalName | undefined> {
    const cost = limits && measurerOf(this.store, this.request, this.at, this.slice, limits);
    yield* this.#decide(this.request, operations, cost);
    return cost?.refusal ?? (yield* this.#check(operations, cost));
  }

  #newest(): Revision {
    return this.mode === "write" ? this.store.writingRevision : this.at;
  }

  /**
   * Evaluates all comparisons, those of nested transactions too, before any operation runs. Adds the ranges, puts and
   * deletes that will run to `operations`. Stops early when `cost` exceeds a limit.
   */
  *#decide(txn: TxnRequest, operations: RequestOp[], cost: TxnCost | undefined): Steps<void> {
    let succeeded = true;
    for (const compare of txn.compare) {
      if (!(yield* this.#holds(compare, cost))) {
        succeeded = false;
        break;
      }
    }
    this.#path.push(succeeded);
    for (const op of succeeded ? txn.success : txn.failure) {
      if (cost?.refusal !== undefined) return;
      if (op.request.case === "requestTxn") yield* this.#decide(op.request.value, operations, cost);
      else operations.push(op);
    }
  }

  *#holds(compare: Compare, cost: TxnCost | undefined): Steps<boolean> {
    const range = keyRange(compare.key, compare.rangeEnd);
    const { store, at } = this;
    let found = false;
    const batchMax = Math.min(batchKeys, this.slice.keys);
    for (let from = range.low; ;) {
      const batch: { key: string; entry: KeyEntry }[] = [];
      store.index.walk(from, range.high, (key, entry) => batch.push({ key, entry }) < batchMax);
      for (const { entry } of batch) {
        const view = store.view(entry, at);
        const bytes = view !== undefined && compare.target === Target.VALUE ? entry.bytes : 0;
        cost?.scanned(entry, bytes);
        if (cost?.refusal !== undefined) return false;
        if (view === undefined) continue;
        found = true;
        const holds = this.#holdsFor(compare, view);
        if (bytes > 0 || !holds) yield* spend(this.slice, holds ? 0 : 1, bytes);
        if (!holds) return false;
      }
      yield* spend(this.slice, Math.max(1, batch.length));
      if (batch.length < batchMax) break;
      from = `${batch.at(-1)!.key}\0`;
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
  *#check(operations: readonly RequestOp[], cost: TxnCost | undefined): Steps<RefusalName | undefined> {
    const deleted = new DeletedKeys();
    for (const [at, { request: op }] of operations.entries()) {
      let refused: RefusalName | undefined;
      if (op.case === "requestRange") refused = this.#checkRange(op.value);
      else if (op.case === "requestPut") refused = this.#checkPut(op.value, deleted);
      else if (op.case === "requestDeleteRange") deleted.add(op.value);
      if (refused !== undefined) return refused;
      if (at % batchKeys === batchKeys - 1) yield* spend(this.slice, batchKeys / 4);
    }
    if (cost === undefined) return undefined;
    for (const op of operations) {
      yield* cost.add(op);
      if (cost.refusal !== undefined) return cost.refusal;
    }
    return undefined;
  }

  #checkPut(
    { key, lease, ignoreValue, ignoreLease }: PutRequest,
    deleted: DeletedKeys,
  ): RefusalName | undefined {
    if (ignoreValue || ignoreLease) {
      const name = toBinaryString(key);
      // This transaction may already have deleted the key with an open-ended range. etcd's duplicate-key check does not
      // reject a put after such a delete (E10).
      if (deleted.has(name) || !this.store.index.find(name)?.live) return "keyNotFound";
    }
    return lease !== 0n && this.store.leases.get(lease) === undefined ? "leaseNotFound" : undefined;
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

  *#execute(txn: TxnRequest, response: TxnResponse, records: ResponseRecords): Steps<void> {
    response.succeeded = this.#path[this.#next++]!;
    for (const op of response.succeeded ? txn.success : txn.failure) {
      response.responses.push(create(ResponseOpSchema, { response: yield* this.#do(op, records) }));
      yield* spend(this.slice, 1);
    }
  }

  /** Writes a put. Returns its response without `prev_kv`, and what the put has read. */
  #put(
    request: PutRequest,
  ): RefusalName | { response: PutResponse; previous: Uint8Array | undefined; valueBytes: number } {
    const key = toBinaryString(request.key);
    const put = resolvePut(this.store, request, key);
    if (put.refused !== undefined) return put.refused;
    this.store.put(key, request.key, put.value, put.lease);
    const response: PutResponse = {
      $typeName: "etcdserverpb.PutResponse",
      header: header(this.store.writingRevision),
    };
    return { response, previous: put.previous, valueBytes: put.value.length };
  }

  *#range(request: RangeRequest, records: ResponseRecords): Steps<RangeResponse> {
    const newest = this.#newest();
    const value = create(RangeResponseSchema, { header: header(newest) });
    if (!records.wantsMore) return value;
    const at = request.revision > 0n ? Number(request.revision) : newest;
    const run = new RangeRun(this.store, request, newest, at);
    while (records.wantsMore) {
      const slice = run.next(this.slice.keys, sliceBytes);
      let bytes = 0;
      for (const record of slice.records) {
        if (records.admit(value, record)) value.kvs.push(keyValueOf(record));
        bytes += record.length;
      }
      if (slice.done) {
        value.count = BigInt(slice.count);
        value.more = slice.more;
        // At an older revision, the keys were visited to count them.
        yield* spend(this.slice, Math.max(slice.records.length, at < newest ? slice.count : 1), bytes);
        break;
      }
      yield* spend(this.slice, this.slice.keys);
    }
    return value;
  }

  *#do({ request: op }: RequestOp, records: ResponseRecords): Steps<ResponseOp["response"]> {
    switch (op.case) {
      case "requestRange":
        return { case: "responseRange", value: yield* this.#range(op.value, records) };
      case "requestPut": {
        const put = this.#put(records.wantsMore ? op.value : { ...op.value, prevKv: false });
        // This put cannot fail, because `#check` validated all operations before the transaction began to write.
        if (typeof put === "string") throw new InvariantError(`a validated put was rejected: ${put}`);
        const { response: value, previous, valueBytes } = put;
        if (previous !== undefined && records.admit(value, previous)) value.prevKv = keyValueOf(previous);
        yield* spend(this.slice, 0, valueBytes + (previous?.length ?? 0));
        return { case: "responsePut", value };
      }
      case "requestDeleteRange": {
        const { key, rangeEnd, prevKv } = op.value;
        const value = create(DeleteRangeResponseSchema);
        const add = (record: Uint8Array): void => {
          if (records.admit(value, record)) value.prevKvs.push(keyValueOf(record));
        };
        const previous = prevKv ? { records, add } : undefined;
        value.deleted = BigInt(yield* deleteRange(this.store, keyRange(key, rangeEnd), this.slice, previous));
        value.header = header(this.#newest());
        return { case: "responseDeleteRange", value };
      }
      case "requestTxn": {
        const value = create(TxnResponseSchema, { header: header(0) });
        yield* this.#execute(op.value, value, records);
        return { case: "responseTxn", value };
      }
      default:
        return { case: undefined };
    }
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

/** The oldest revision that a read-only transaction reads, when the store is at revision `newest`. */
export function oldestRevisionOf({ success, failure }: TxnRequest, newest: Revision): Revision {
  let oldest = newest;
  for (const { request: op } of [...success, ...failure]) {
    if (op.case === "requestTxn") oldest = oldestRevisionOf(op.value, oldest);
    else if (op.case === "requestRange" && op.value.revision > 0n)
      oldest = Math.min(oldest, Number(op.value.revision));
  }
  return oldest;
}

function orderOf(a: bigint, b: bigint): number {
  return a < b ? -1 : a > b ? 1 : 0;
}
