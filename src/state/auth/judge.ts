/** Permission checks for operations. They run at apply time, so every member reaches the same decision. */
import type { RefusalName } from "../../errors";
import type { PutRequest, RequestOp, TxnRequest } from "../../proto/gen/etcd/rpc_pb";
import type { Command } from "../../proto/gen/keelson/command_pb";
import type { LeaseId } from "../../ids";
import type { LeaseTable } from "../lease/lease-table";
import { keyRange } from "../mvcc/key-range";
import type { Rollbacks } from "../rollbacks";
import type { AuthTable, Identity } from "./auth-table";

interface JudgeContext {
  readonly auth: AuthTable;
  readonly leases: LeaseTable;
  readonly rollbacks: Pick<Rollbacks, "get">;
}

/**
 * Returns why the caller may not run an operation, or undefined if it is permitted. Internal operations, such as lease
 * expiry, are always permitted. Some others, such as compaction, are not checked here: as in etcd, they are checked
 * only before they are proposed.
 */
export function refusalOfOperation(
  context: JudgeContext,
  caller: Identity,
  operation: Command["operation"],
): RefusalName | undefined {
  const { auth } = context;
  switch (operation.case) {
    case "put":
      return refusalOfPut(context, caller, operation.value);
    case "deleteRange":
      return refusalOfOp(context, caller, { case: "requestDeleteRange", value: operation.value });
    case "txn":
      return refusalOfTxn(context, caller, operation.value);
    case "leaseRevoke": {
      const { id, expiredInTerm } = operation.value;
      return expiredInTerm === 0n ? refusalOfLease(context, caller, id, "write") : undefined;
    }
    case "auth":
      return operation.value.change.case === "login" ? undefined : auth.refusalOfRoot(caller);
    case "putWithRollback": {
      // A put with a rollback also needs read permission: it compares the key's revision and saves its old
      // value.
      const { put } = operation.value;
      return put && refusalOfPut(context, caller, { ...put, prevKv: true });
    }
    case "endRollback": {
      const key = context.rollbacks.get(Number(operation.value.revision))?.key;
      if (key === undefined || operation.value.byMember) return undefined;
      return auth.refusalOf(caller, { low: key, high: `${key}\0` }, "write");
    }
    case "moveIn":
    case "nameMoment":
      return auth.refusalOfRoot(caller);
    case "record":
      return operation.value.byMember ? undefined : auth.refusalOfRoot(caller);
    default:
      return undefined;
  }
}

/** Checks permissions for a lease. The caller needs `access` to every key attached to the lease. */
export function refusalOfLease(
  { auth, leases }: JudgeContext,
  caller: Identity,
  id: LeaseId,
  access: "read" | "write",
): RefusalName | undefined {
  const lease = leases.get(id);
  if (lease === undefined || auth.refusalOfRoot(caller) === undefined) return undefined;
  for (const key of lease.keys) {
    const refusal = auth.refusalOf(caller, { low: key, high: `${key}\0` }, access);
    if (refusal !== undefined) return refusal;
  }
  return undefined;
}

/** Checks permissions for every comparison and operation in both branches, including nested transactions. */
export function refusalOfTxn(
  context: JudgeContext,
  caller: Identity,
  { compare, success, failure }: TxnRequest,
): RefusalName | undefined {
  for (const { key, rangeEnd } of compare) {
    const refusal = context.auth.refusalOf(caller, keyRange(key, rangeEnd), "read");
    if (refusal !== undefined) return refusal;
  }
  for (const branch of [success, failure]) {
    for (const { request } of branch) {
      const refusal = refusalOfOp(context, caller, request);
      if (refusal !== undefined) return refusal;
    }
  }
  return undefined;
}

function refusalOfOp(
  context: JudgeContext,
  caller: Identity,
  op: RequestOp["request"],
): RefusalName | undefined {
  const { auth } = context;
  switch (op.case) {
    case "requestRange":
      return auth.refusalOf(caller, keyRange(op.value.key, op.value.rangeEnd), "read");
    case "requestPut":
      return refusalOfPut(context, caller, op.value);
    case "requestDeleteRange": {
      const range = keyRange(op.value.key, op.value.rangeEnd);
      const refusal = auth.refusalOf(caller, range, "write");
      return refusal ?? (op.value.prevKv ? auth.refusalOf(caller, range, "read") : undefined);
    }
    case "requestTxn":
      return refusalOfTxn(context, caller, op.value);
    default:
      return undefined;
  }
}

/** Checks permissions for a put. If the put names a lease, the caller also needs write access to that lease's keys. */
function refusalOfPut(
  context: JudgeContext,
  caller: Identity,
  { key, lease, prevKv }: PutRequest,
): RefusalName | undefined {
  const { auth } = context;
  return (
    auth.refusalOf(caller, key, "write") ??
    (lease === 0n ? undefined : refusalOfLease(context, caller, lease, "write")) ??
    (prevKv ? auth.refusalOf(caller, key, "read") : undefined)
  );
}
