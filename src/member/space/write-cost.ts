/** Estimates how much a write counts for the space quota, like etcd (E15). */
import type { RequestOp } from "../../proto/gen/etcd/rpc_pb";
import type { Command } from "../../proto/gen/keelson/command_pb";

const putOverheadBytes = 256;
const leaseGrantBytes = 64;

/** The bytes by which the operation may enlarge the store. 0 for operations that the quota never refuses. */
export function operationCost(operation: Command["operation"]): number {
  switch (operation.case) {
    case "put":
      return putOverheadBytes + operation.value.key.length + operation.value.value.length;
    case "putWithRollback":
      return operation.value.put === undefined
        ? 0
        : operationCost({ case: "put", value: operation.value.put });
    case "moveIn":
      return operation.value.data.length;
    case "leaseGrant":
      return leaseGrantBytes;
    case "txn":
      return Math.max(branchCost(operation.value.success), branchCost(operation.value.failure));
    default:
      return 0;
  }
}

/** Whether the operation comes from a client, not from a member itself. */
export function isFromClient(operation: Command["operation"]): boolean {
  switch (operation.case) {
    case "put":
    case "deleteRange":
    case "txn":
    case "putWithRollback":
    case "nameMoment":
    case "compaction":
    case "moveIn":
    case "leaseGrant":
      return true;
    case "leaseRevoke":
      return operation.value.expiredInTerm === 0n;
    default:
      return false;
  }
}

/**
 * The cost of one branch of a transaction, including nested transactions. etcd omits those, which is a bug (#22140).
 */
function branchCost(operations: readonly RequestOp[]): number {
  let cost = 0;
  for (const { request } of operations) {
    if (request.case === "requestPut") cost += operationCost({ case: "put", value: request.value });
    else if (request.case === "requestTxn") cost += operationCost({ case: "txn", value: request.value });
  }
  return cost;
}
