/**
 * Computes how much a request counts against each quota. This happens before the request is proposed, when the outcome
 * of a transaction is still unknown, so its larger branch counts. `write-charges.ts` corrects the bytes afterwards.
 */
import { toBinaryString } from "../../base/bytes";
import type { LeaseId } from "../../base/ids";
import type { PutRequest, RangeRequest, RequestOp, TxnRequest } from "../../proto/gen/etcd/rpc_pb";
import type { Command } from "../../proto/gen/keelson/command_pb";
import { savesPrevious, workOf } from "../../state/commands";
import { contentBytesOf } from "../../state/mvcc/content";
import type { MvccStore } from "../../state/mvcc/store";
import type { Meter } from "./meter";
import type { Meters } from "./meters";

export interface Demand {
  bytes: number;
  /** The leases that the request grants, or attaches to keys of the prefix. */
  leases: Set<LeaseId> | undefined;
}

/** Has an entry for each quota against which the request counts. */
export type Demands = Map<Meter, Demand>;

/** Reads one request. */
export class DemandReader {
  /** Set if the request copies stored values, whose size may change before it is applied. */
  copiesValues = false;

  constructor(
    private readonly meters: Meters,
    private readonly store: Pick<MvccStore, "index">,
    private readonly user: string,
    /** Whether the response is stored under an idempotency key. */
    private readonly storesResult: boolean,
  ) {}

  /** A range counts against the prefixes of its first key. A read without a key counts only against its user. */
  ofRead(key: Uint8Array | undefined, demands: Demands = new Map()): Demands {
    for (const meter of this.meters.covering(this.user, key && toBinaryString(key))) demandOn(demands, meter);
    return demands;
  }

  /** Undefined for operations that no limit applies to, such as deletes, revocations and administration. */
  ofOperation(operation: Command["operation"]): Demands | undefined {
    const work = workOf(operation);
    if (work === undefined) return undefined;
    switch (work.case) {
      case "put":
        return this.#ofPut(work.value, new Map(), savesPrevious(operation));
      case "txn":
        return isDelete(work.value, this.storesResult) ? undefined : this.ofTxn(work.value);
      case "leaseGrant": {
        const meter = this.meters.ofUser(this.user);
        return meter && new Map([[meter, { bytes: 0, leases: new Set([work.value.ID]) }]]);
      }
      case "deleteRange":
        return undefined;
      default:
        return work satisfies never;
    }
  }

  ofTxn({ compare, success, failure }: TxnRequest): Demands {
    const demands = this.#ofBranch(success);
    merge(demands, this.#ofBranch(failure), Math.max);
    for (const { key } of compare) this.ofRead(key, demands);
    return demands;
  }

  #ofBranch(operations: readonly RequestOp[]): Demands {
    const demands: Demands = new Map();
    for (const { request } of operations) {
      if (request.case === "requestPut") this.#ofPut(request.value, demands);
      else if (request.case === "requestTxn") merge(demands, this.ofTxn(request.value), (a, b) => a + b);
      else if (request.case === "requestRange") {
        this.ofRead(request.value.key, demands);
        this.copiesValues ||= this.storesResult && readsValues(request.value);
      } else this.copiesValues ||= this.storesResult && request.value?.prevKv === true;
    }
    return demands;
  }

  #ofPut(put: PutRequest, demands: Demands, isPreviousSaved = false): Demands {
    const key = toBinaryString(put.key);
    // With `ignore_value`, the current value is written to the history again.
    const copies =
      Number(put.ignoreValue) + Number(isPreviousSaved) + Number(put.prevKv && this.storesResult);
    let bytes = put.ignoreValue ? 0 : key.length + put.value.length;
    if (copies > 0) {
      this.copiesValues = true;
      bytes += copies * contentBytesOf(key, this.store.index.find(key));
    }
    for (const meter of this.meters.covering(this.user, key)) {
      const demand = demandOn(demands, meter);
      demand.bytes += bytes;
      if (put.lease !== 0n && meter.quota.leases !== undefined) (demand.leases ??= new Set()).add(put.lease);
    }
    return demands;
  }
}

function demandOn(demands: Demands, meter: Meter): Demand {
  let demand = demands.get(meter);
  if (demand === undefined) demands.set(meter, (demand = { bytes: 0, leases: undefined }));
  return demand;
}

function merge(into: Demands, other: Demands, combine: (a: number, b: number) => number): void {
  for (const [meter, { bytes, leases }] of other) {
    const demand = demandOn(into, meter);
    demand.bytes = combine(demand.bytes, bytes);
    for (const id of leases ?? []) (demand.leases ??= new Set()).add(id);
  }
}

function readsValues({ keysOnly, countOnly, rangeEnd }: RangeRequest): boolean {
  // Without values, a range can still return any number of keys.
  return !countOnly && (!keysOnly || rangeEnd.length > 0);
}

/**
 * Whether a transaction is a conditional delete, as Kubernetes and locks send it. Such a transaction is exempt from the
 * limits. It may compare only keys that it deletes, and each branch may read one of them. Otherwise a client could
 * exempt any read by adding a delete that never runs.
 */
function isDelete({ compare, success, failure }: TxnRequest, storesResult: boolean): boolean {
  const deletedKeys = new Set<string>();
  const reads: RangeRequest[] = [];
  for (const branch of [success, failure]) {
    const readsBefore = reads.length;
    for (const { request } of branch) {
      if (request.case === "requestDeleteRange") deletedKeys.add(toBinaryString(request.value.key));
      else if (request.case === "requestRange" && reads.length === readsBefore) reads.push(request.value);
      else return false;
    }
  }
  return (
    deletedKeys.size > 0 &&
    !(storesResult && reads.some(readsValues)) &&
    [...compare, ...reads].every(
      ({ key, rangeEnd }) => rangeEnd.length === 0 && deletedKeys.has(toBinaryString(key)),
    )
  );
}
