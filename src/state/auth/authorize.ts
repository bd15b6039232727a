/** Permission checks for operations. They run at apply time, so every member reaches the same decision. */
import type { RefusalName } from "../../base/errors";
import { strictAuthLevel } from "../../base/feature-level";
import type { PutRequest, RequestOp, TxnRequest } from "../../proto/gen/etcd/rpc_pb";
import type { Command } from "../../proto/gen/keelson/command_pb";
import type { LeaseId } from "../../base/ids";
import type { LeaseTable } from "../lease/lease-table";
import { keyRange } from "../mvcc/key-range";
import type { Rollbacks } from "../safeguards/rollbacks";
import type { AuthTable, Identity } from "./auth-table";

interface AuthorizeContext {
  readonly auth: AuthTable;
  readonly leases: LeaseTable;
  readonly rollbacks: Pick<Rollbacks, "get">;
}

/** A `Command`, or the caller of an operation that is about to be proposed. */
interface Proposer extends Identity {
  /** The command's feature level. Absent before the proposal, when the newest rules apply. */
  readonly version?: number;
  /** In a command: a member proposed it on its own behalf. */
  readonly byMember?: boolean;
  /** In a caller: "member" has the same meaning as `byMember`. */
  readonly kind?: string;
}

/**
 * Returns why the caller may not run an operation, or undefined if it is permitted. Call it only while authentication
 * is enabled. A new kind of operation does not compile until it has a rule here.
 */
// oxlint-disable-next-line complexity -- This is a flat switch with one rule for each operation.
export function refusalOfOperation(
  context: AuthorizeContext,
  caller: Proposer,
  operation: Command["operation"],
): RefusalName | undefined {
  const { auth } = context;
  const isStrict = (caller.version ?? strictAuthLevel) >= strictAuthLevel;
  if (isStrict && caller.hasBadToken === true) return "invalidAuthToken";
  if (isStrict && predatesPassword(auth, caller)) return "authOldRevision";
  // A member that lags may have admitted the caller by a rule that has since been removed.
  if (caller.subject !== undefined && (caller.authRevision ?? 0n) < auth.issuersRevision)
    return "authOldRevision";
  // Below feature level 5, the operations that `isExempt` guards were checked only before they were proposed.
  const isExempt = !isStrict || caller.byMember === true || caller.kind === "member";
  // A client certificate names its holder even while authentication is off, but that is not a login.
  if (isStrict && caller.user !== "" && (caller.authRevision ?? 0n) === 0n) return "userEmpty";
  switch (operation.case) {
    case "put":
      return refusalOfPut(context, caller, operation.value);
    case "deleteRange":
      return refusalOfOp(context, caller, { case: "requestDeleteRange", value: operation.value });
    case "txn":
      return refusalOfTxn(context, caller, operation.value);
    case "leaseRevoke": {
      const { id, expiredInTerm, ifUnused } = operation.value;
      return expiredInTerm === 0n && !ifUnused ? refusalOfLease(context, caller, id, "write") : undefined;
    }
    case "auth":
      return operation.value.change.case === "login" && isExempt ? undefined : auth.refusalOfRoot(caller);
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
    case "nameMoment":
      return auth.refusalOfRoot(caller);
    case "record":
      return operation.value.byMember ? undefined : auth.refusalOfRoot(caller);
    case "moveIn":
    case "standby":
    case "setup":
      return isStrict && isExempt ? undefined : auth.refusalOfRoot(caller);
    case "leaseGrant":
      return isExempt || caller.user !== "" ? undefined : "userEmpty";
    case "compaction":
    case "alarm":
    case "restore":
      return isExempt ? undefined : auth.refusalOfRoot(caller);
    case "leaseCheckpoint":
    case "publishMember":
    case "updateMember":
    case "clusterVersion":
      return isExempt ? undefined : "permissionDenied";
    case undefined:
      // Not refused, so that applying it fails: a member must not skip a command that other members understand.
      return undefined;
    default:
      operation satisfies never;
      return "permissionDenied";
  }
}

/** Whether the caller logged in before the user's password was set. A member that lags still accepts such logins. */
function predatesPassword(auth: AuthTable, { user, authRevision = 0n }: Identity): boolean {
  return authRevision > 0n && authRevision < auth.revision && authRevision < auth.passwordRevisionOf(user);
}

/** Checks permissions for a lease. The caller needs `access` to every key attached to the lease. */
export function refusalOfLease(
  { auth, leases }: AuthorizeContext,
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
function refusalOfTxn(
  context: AuthorizeContext,
  caller: Identity,
  { compare, success, failure }: TxnRequest,
  checkedLeases?: Set<LeaseId>,
): RefusalName | undefined {
  for (const { key, rangeEnd } of compare) {
    const refusal = context.auth.refusalOf(caller, keyRange(key, rangeEnd), "read");
    if (refusal !== undefined) return refusal;
  }
  // Checking a lease visits all its keys, so each lease is checked only once, however many puts name it.
  const leases = checkedLeases ?? new Set();
  for (const branch of [success, failure]) {
    for (const { request } of branch) {
      const refusal = refusalOfOp(context, caller, request, leases);
      if (refusal !== undefined) return refusal;
    }
  }
  return undefined;
}

function refusalOfOp(
  context: AuthorizeContext,
  caller: Identity,
  op: RequestOp["request"],
  checkedLeases?: Set<LeaseId>,
): RefusalName | undefined {
  const { auth } = context;
  switch (op.case) {
    case "requestRange":
      return auth.refusalOf(caller, keyRange(op.value.key, op.value.rangeEnd), "read");
    case "requestPut": {
      const isChecked = checkedLeases?.has(op.value.lease) === true;
      if (op.value.lease !== 0n) checkedLeases?.add(op.value.lease);
      return refusalOfPut(context, caller, isChecked ? { ...op.value, lease: 0n } : op.value);
    }
    case "requestDeleteRange": {
      const range = keyRange(op.value.key, op.value.rangeEnd);
      const refusal = auth.refusalOf(caller, range, "write");
      return refusal ?? (op.value.prevKv ? auth.refusalOf(caller, range, "read") : undefined);
    }
    case "requestTxn":
      return refusalOfTxn(context, caller, op.value, checkedLeases);
    case undefined:
      return undefined;
    default:
      op satisfies never;
      return "permissionDenied";
  }
}

/** Checks permissions for a put. If the put names a lease, the caller also needs write access to that lease's keys. */
function refusalOfPut(
  context: AuthorizeContext,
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
