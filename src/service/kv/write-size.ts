/**
 * Refuses a write whose response would not fit into this member's memory. That must happen before the write is proposed,
 * because every member applies it, whatever its memory. If the keys grow in between, the response is dropped instead.
 */
import type { Call } from "../../api/call";
import { refuse } from "../../base/errors";
import { waitIn } from "../../base/trace";
import type { MemberWith } from "../../member/member";
import type { TxnRequest } from "../../proto/gen/etcd/rpc_pb";
import type { TxnLimits } from "../../state/txn/txn-cost";
import { isReadOnlyTxn } from "../../state/txn/validate";

type Host = MemberWith<"requests" | "state">;

/** `boundBytes` is an upper bound for the response. A read-only transaction is measured when it runs. */
export function needsSizeCheck(txn: TxnRequest, boundBytes: number, limits: TxnLimits, call: Call): boolean {
  const mayExceedMemory = limits.tooLarge !== undefined && boundBytes > limits.responseBytes;
  // An idempotent write has a low limit on all members, and its retry must get the stored result.
  return mayExceedMemory && call.idempotency === undefined && !isReadOnlyTxn(txn);
}

/** Other reasons for a refusal are left to the write, which decides them on the state that it is applied to. */
export async function checkResponseSize(
  member: Host,
  txn: TxnRequest,
  limits: TxnLimits,
  call: Call,
  yieldToOthers: () => Promise<void>,
): Promise<void> {
  await waitIn("consensus", call, member.linearizable());
  // The result would reveal the size of keys that the caller may not read.
  if (member.state.refusalOf(call.caller, { case: "txn", value: txn }) !== undefined) return;
  const steps = member.state.keys.measureTxn(txn, limits);
  try {
    let step = steps.next();
    for (; !step.done; step = steps.next()) await yieldToOthers();
    if (step.value === "responseExceedsMemory") throw refuse(step.value);
  } finally {
    steps.return(undefined);
  }
}
