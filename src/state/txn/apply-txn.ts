/** Applies transactions and range deletes, whose responses can be far larger than the request. */
import { storedResultsBytesMax } from "../../base/limits";
import type { DeleteRangeRequest, TxnRequest } from "../../proto/gen/etcd/rpc_pb";
import type { Command } from "../../proto/gen/keelson/command_pb";
import { varintSize } from "../../proto/wire";
import { keyRange } from "../mvcc/key-range";
import type { MvccStore } from "../mvcc/store";
import { limitsOf, recordsFor } from "./response-limits";
import { fieldBytes } from "./response-records";
import { encodedResultBytes } from "../idempotency/result-codec";
import { type GrowthContext, growthCheckOf } from "../quotas/growth";
import { type ApplyResult, refusedByQuota } from "../results";
import type { Slice, Steps } from "../slices";
import { deleteRange, TxnRun } from "./txn";
import { asTxn, measurerOf } from "./txn-cost";

interface Context extends GrowthContext {
  readonly slice: Slice;
  readonly builtBytesMax: number;
}

export function* applyDeleteRange(
  { store, slice, builtBytesMax }: Context,
  command: Command,
  request: DeleteRangeRequest,
): Steps<ApplyResult> {
  const range = keyRange(request.key, request.rangeEnd);
  const previous: Uint8Array[] = [];
  if (!request.prevKv) {
    const deleted = yield* deleteRange(store, range, slice);
    return { kind: "delete-range", revision: store.writingRevision, deleted, previous };
  }
  const txn = asTxn(request);
  const limits = limitsOf(command);
  const cost = limits && measurerOf(store, txn, store.revision, slice, limits);
  if (cost !== undefined) yield* cost.add(txn.success[0]!);
  if (cost?.refusal !== undefined) return { kind: "refused", name: cost.refusal, revision: store.revision };
  const records = recordsFor(command, builtBytesMax);
  const add = (record: Uint8Array): void => {
    if (records.admit(previous, record)) previous.push(record);
  };
  const deleted = yield* deleteRange(store, range, slice, { records, add });
  const result = { kind: "delete-range", revision: store.writingRevision, deleted, previous } as const;
  if (!records.isOversized) return result;
  if (!isStored(command)) return { ...result, isIncomplete: true };
  return oversized(store, 1 + varintSize(deleted) + records.encodedBytes);
}

export function applyTxn(
  context: Context,
  command: Command,
  request: TxnRequest,
): ApplyResult | Steps<ApplyResult> {
  const { store, slice } = context;
  const run = new TxnRun(store, request, store.revision, slice, "write", growthCheckOf(context, command));
  const response = run.runGuardedPut();
  return response
    ? { kind: "txn", revision: store.writingRevision, response }
    : txnInSlices(context, command, run);
}

function* txnInSlices({ store, builtBytesMax }: Context, command: Command, run: TxnRun): Steps<ApplyResult> {
  const records = recordsFor(command, builtBytesMax);
  const outcome = yield* run.run(records, limitsOf(command));
  if (run.breach !== undefined) return refusedByQuota(run.breach, store.revision);
  if (outcome.refused !== undefined)
    return { kind: "refused", name: outcome.refused, revision: store.revision };
  const result = { kind: "txn", revision: store.writingRevision, response: outcome.response } as const;
  if (!records.isOversized) return result;
  // Only this member lacks the memory. The digest covers the result's branch, so the result must keep its kind.
  if (!isStored(command)) return { ...result, isIncomplete: true };
  return oversized(store, fieldBytes(records.encodedBytesOf(outcome.response)));
}

function isStored({ idempotencyKey }: Command): boolean {
  return idempotencyKey.length > 0;
}

/**
 * Older releases store the whole response of an idempotent write, and refuse further ones while too much is stored. To
 * refuse the same commands, the dropped response counts with its exact size. All sizes above the limit have one effect.
 */
function oversized({ writingRevision: revision }: MvccStore, contentBytes: number): ApplyResult {
  const keptBytes = Math.min(storedResultsBytesMax, encodedResultBytes(revision, contentBytes));
  return { kind: "oversized", revision, keptBytes };
}
