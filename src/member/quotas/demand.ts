/**
 * Computes how much a request counts against each quota. This happens before the request is proposed, when the outcome
 * of a transaction is still unknown, so its larger branch counts.
 */
import { toBinaryString } from "../../base/bytes";
import type { LeaseId } from "../../base/ids";
import type { PutRequest, RequestOp, TxnRequest } from "../../proto/gen/etcd/rpc_pb";
import type { Command } from "../../proto/gen/keelson/command_pb";
import { workOf } from "../../state/commands";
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

export class DemandReader {
  constructor(
    private readonly meters: Meters,
    private readonly store: Pick<MvccStore, "index">,
    private readonly user: string,
  ) {}

  /** A range counts against the prefixes of its first key. */
  ofRead(key: Uint8Array, demands: Demands = new Map()): Demands {
    for (const meter of this.meters.covering(this.user, toBinaryString(key))) demandOn(demands, meter);
    return demands;
  }

  /** Undefined for operations that no limit applies to, such as deletes, revocations and administration. */
  ofOperation(operation: Command["operation"]): Demands | undefined {
    const work = workOf(operation);
    if (work === undefined) return undefined;
    switch (work.case) {
      case "put":
        return this.#ofPut(work.value, new Map());
      case "txn":
        return isDelete(work.value) ? undefined : this.ofTxn(work.value);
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
      else if (request.case === "requestRange") this.ofRead(request.value.key, demands);
    }
    return demands;
  }

  #ofPut(put: PutRequest, demands: Demands): Demands {
    const key = toBinaryString(put.key);
    // With `ignore_value`, the current value is written to the history again.
    const bytes = put.ignoreValue
      ? contentBytesOf(key, this.store.index.find(key))
      : key.length + put.value.length;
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

/**
 * Whether a transaction is a conditional delete, as Kubernetes and locks send it. Such a transaction is exempt from the
 * limits. It may read single keys but no ranges, or a client could exempt any read by adding a delete.
 */
function isDelete({ compare, success, failure }: TxnRequest): boolean {
  const operations = [...success, ...failure].map(({ request }) => request);
  return (
    operations.some((op) => op.case === "requestDeleteRange") &&
    compare.every(({ rangeEnd }) => rangeEnd.length === 0) &&
    operations.every(
      (op) =>
        op.case === "requestDeleteRange" || (op.case === "requestRange" && op.value.rangeEnd.length === 0),
    )
  );
}
