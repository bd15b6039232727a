/**
 * Permission checks that depend on a request's content, such as its keys. Checks that depend only on the method are in
 * `api/admission.ts`. Writes are checked by `state/auth/authorize.ts`, both before they are proposed and when they are
 * applied.
 */
import type { Call } from "../../api/call";
import type { Caller } from "../../api/caller";
import { emptyBytes, fromBinaryString, prefixRangeEnd } from "../../base/bytes";
import { type RefusalName, refuse } from "../../base/errors";
import type { LeaseId } from "../../base/ids";
import type { MemberWith } from "../../member/member";
import type { TxnRequest } from "../../proto/gen/etcd/rpc_pb";
import { keyRange } from "../../state/mvcc/key-range";

/** What the checks need of a member. */
type Judge = MemberWith<"state">;

/** Throws if the caller may not read these keys. */
export function checkRead(
  member: Judge,
  call: Pick<Call, "caller">,
  key: Uint8Array,
  rangeEnd: Uint8Array = emptyBytes,
): void {
  const refusal = refusalOfRead(member, call, key, rangeEnd);
  if (refusal !== undefined) throw refuse(refusal);
}

/** Throws if a user has lost the permission for a read that is under way. The age of the token does not matter. */
export function checkStillReadable(
  { state: { auth } }: Judge,
  call: Pick<Call, "caller">,
  { key, rangeEnd }: { readonly key: Uint8Array; readonly rangeEnd: Uint8Array },
): void {
  if (!auth.enabled) return;
  check(call, ({ user }) =>
    auth.permits(user, keyRange(key, rangeEnd), "read") ? undefined : "permissionDenied",
  );
}

/** Throws unless the caller may read every key with this prefix. `prefix` is a binary string. */
export function checkReadPrefix(member: Judge, call: Pick<Call, "caller">, prefix: string): void {
  checkRead(member, call, fromBinaryString(prefix || "\0"), prefixRangeEnd(fromBinaryString(prefix)));
}

export function refusalOfRead(
  { state: { auth } }: Judge,
  call: Pick<Call, "caller">,
  key: Uint8Array,
  rangeEnd: Uint8Array,
): RefusalName | undefined {
  if (!auth.enabled) return undefined;
  return judged(call, (caller) => auth.refusalOf(caller, keyRange(key, rangeEnd), "read"));
}

/** Throws if the caller may not run this transaction, which only reads. */
export function checkReadTxn({ state }: Judge, call: Pick<Call, "caller">, request: TxnRequest): void {
  if (!state.auth.enabled) return;
  check(call, (caller) => state.refusalOf(caller, { case: "txn", value: request }));
}

/** Throws unless the caller has the given `access` to every key that is attached to the lease. */
export function checkLease(
  { state }: Judge,
  call: Pick<Call, "caller">,
  id: LeaseId,
  access: "read" | "write",
): void {
  if (!state.auth.enabled) return;
  check(call, (caller) => {
    // `refusalOfLease` checks only the attached keys, so even an anonymous client passes if the lease has no keys. So
    // callers without a login are checked with `refusalOfRoot`, which refuses anonymous clients.
    const isUser = caller.authRevision !== undefined && caller.hasBadToken !== true;
    return isUser ? state.refusalOfLease(caller, id, access) : state.auth.refusalOfRoot(caller);
  });
}

/** Throws if authentication is on and the caller lacks the role root. */
export function checkRoot({ state: { auth } }: Judge, call: Pick<Call, "caller">): void {
  if (auth.enabled) check(call, (caller) => auth.refusalOfRoot(caller));
}

function check(call: Pick<Call, "caller">, judge: (caller: Caller) => RefusalName | undefined): void {
  const refusal = judged(call, judge);
  if (refusal !== undefined) throw refuse(refusal);
}

function judged(
  { caller }: Pick<Call, "caller">,
  judge: (caller: Caller) => RefusalName | undefined,
): RefusalName | undefined {
  return caller.kind === "member" ? undefined : judge(caller);
}
