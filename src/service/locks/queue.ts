/**
 * The queue that locks and elections are built on. Each participant has a key under a common
 * prefix, attached to its lease. The key with the lowest create revision is first: its owner holds
 * the lock or wins the election (E18). etcd's clients count every key under the prefix, whatever
 * its name and lease, so code that reports a holder must not filter the keys either.
 */
import { create } from "@bufbuild/protobuf";
import { compareBytes, emptyBytes, prefixRangeEnd } from "../../base/bytes";
import { GrpcCode, QuotaError, type RefusalName, refuse, StoreError, succeeds } from "../../base/errors";
import { hexId, type LeaseId } from "../../base/ids";
import { waitIn } from "../../base/trace";
import type { KeyValue } from "../../proto/gen/etcd/kv_pb";
import {
  Compare_CompareResult,
  Compare_CompareTarget,
  CompareSchema,
  LeaseGrantRequestSchema,
  LeaseGrantResponseSchema,
  type RangeRequest,
  RangeRequest_SortOrder as SortOrder,
  RangeRequest_SortTarget as SortTarget,
  RangeRequestSchema,
  type RangeResponse,
  RangeResponseSchema,
  type RequestOp,
  RequestOpSchema,
  TxnRequestSchema,
  type TxnResponse,
  TxnResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { type Call, decodeAnswer } from "../../api/call";
import { PlainCall } from "../../api/plain-call";
import type { KvBackend, WatchBackend } from "../backend";
import { InternalWatch, Lifeline } from "./internal-watch";

/** If a caller brings no lease, the server grants one with this TTL. Nobody renews that lease. */
const sessionTtlSeconds = 60n;

/**
 * Codes that `runLockCall` does not convert to Unknown, because clients use them to decide whether to retry.
 */
const preservedCodes: ReadonlySet<GrpcCode> = new Set<GrpcCode>([
  GrpcCode.unavailable,
  GrpcCode.canceled,
  GrpcCode.deadlineExceeded,
]);

/**
 * Creates an error of the lock or election service. As in etcd, its code is Unknown. `refusal` lets code in this
 * process recognize the underlying error.
 */
export function lockError(text: string, refusal?: RefusalName): StoreError {
  return new StoreError(GrpcCode.unknown, text, true, refusal);
}

/**
 * Runs a call of the lock or election service. As in etcd, errors of its inner KV and lease calls keep their
 * text but get the code Unknown, unless their code is in `preservedCodes` or a quota has refused them.
 */
export async function runLockCall<Result>(
  call: Call,
  watch: WatchBackend,
  work: (lifeline: Lifeline) => Promise<Result>,
): Promise<Result> {
  const lifeline = new Lifeline(call, watch);
  try {
    return await work(lifeline);
  } catch (error) {
    if (error instanceof StoreError && !(error instanceof QuotaError) && !preservedCodes.has(error.code)) {
      throw new StoreError(GrpcCode.unknown, error.message, error.definite, error.refusal);
    }
    throw error;
  } finally {
    lifeline.release();
  }
}

/** Like {@link runLockCall}, for a call that waits in a queue. It ends if its login or its permission is revoked. */
export function runWaitingCall<Result>(
  call: Call,
  watch: WatchBackend,
  work: (call: Call, lifeline: Lifeline) => Promise<Result>,
): Promise<Result> {
  const run = (held: Call) => runLockCall(held, watch, (lifeline) => work(held, lifeline));
  return watch.heldCalls?.hold(call, run) ?? run(call);
}

/** A participant's place in the queue. */
export interface QueueEntry {
  readonly key: Uint8Array;
  /** Serves as a fencing token: each holder of the lock has a higher create revision than the previous holder. */
  readonly createRevision: bigint;
  /** If set, a key that has been written since this revision no longer counts as this entry. */
  readonly modRevision?: bigint;
}

/** The prefix of all keys of a lock or an election. */
export function queuePrefix(name: Uint8Array): Uint8Array {
  return Buffer.concat([name, Buffer.from("/")]);
}

/** The key of the participant with this lease. */
export function placeKey(name: Uint8Array, lease: LeaseId): Uint8Array {
  return Buffer.concat([name, Buffer.from(`/${hexId(lease)}`)]);
}

/** Whether a key belongs to a participant of this lock. Others, such as the keys of nested locks, only block it. */
export function isPlaceKey(name: Uint8Array, { key, lease }: Pick<KeyValue, "key" | "lease">): boolean {
  return lease !== 0n && compareBytes(key, placeKey(name, lease)) === 0;
}

/**
 * Runs `work` with the caller's lease. If the caller has none, grants one with a TTL of 60 s, and revokes it again if
 * `work` is rejected.
 */
export async function withSessionLease<Result>(
  kv: KvBackend,
  lease: LeaseId,
  call: Call,
  work: (lease: LeaseId) => Promise<Result>,
): Promise<Result> {
  if (lease !== 0n) return work(lease);
  const request = create(LeaseGrantRequestSchema, { TTL: sessionTtlSeconds });
  const granted = decodeAnswer(LeaseGrantResponseSchema, await kv.leaseGrant(request, call)).ID;
  try {
    // The call may have been canceled during the grant. Stop here, so that it does not join the queue.
    if (call.canceled) throw refuse("canceled");
    return await work(granted);
  } catch (error) {
    // After a timeout, a revocation could delay the response by a second timeout.
    const isRejected = error instanceof StoreError && (error.definite || call.canceled);
    if (isRejected) await kv.discardLease(granted);
    throw error;
  }
}

/** Builds the request for the oldest key of a queue. That key's owner holds the lock or has won the election. */
export function oldestRequest(prefix: Uint8Array): RangeRequest {
  return create(RangeRequestSchema, {
    key: prefix,
    rangeEnd: prefixRangeEnd(prefix),
    limit: 1n,
    sortOrder: SortOrder.ASCEND,
    sortTarget: SortTarget.CREATE,
  });
}

export async function range(kv: KvBackend, request: RangeRequest, call: Call): Promise<RangeResponse> {
  return decodeAnswer(RangeResponseSchema, await kv.range(request, call));
}

/**
 * Runs the operations `then` if the key is still the entry `place`, and `otherwise` if not. The create revision
 * 0 means that the key does not exist.
 */
export async function guarded(
  kv: KvBackend,
  place: QueueEntry,
  then: readonly RequestOp[],
  otherwise: readonly RequestOp[],
  call: Call,
): Promise<TxnResponse> {
  const compare = create(CompareSchema, {
    key: place.key,
    result: Compare_CompareResult.EQUAL,
    ...(place.modRevision === undefined
      ? {
          target: Compare_CompareTarget.CREATE,
          targetUnion: { case: "createRevision", value: place.createRevision },
        }
      : {
          target: Compare_CompareTarget.MOD,
          targetUnion: { case: "modRevision", value: place.modRevision },
        }),
  });
  const request = create(TxnRequestSchema, {
    compare: [compare],
    success: [...then],
    failure: [...otherwise],
  });
  return decodeAnswer(TxnResponseSchema, await kv.txn(request, call));
}

export function putOp(key: Uint8Array, value: Uint8Array, lease: LeaseId): RequestOp {
  return create(RequestOpSchema, { request: { case: "requestPut", value: { key, value, lease } } });
}

export function rangeOp(request: RangeRequest): RequestOp {
  return create(RequestOpSchema, { request: { case: "requestRange", value: request } });
}

export function keyRequest(key: Uint8Array): RangeRequest {
  return create(RangeRequestSchema, { key });
}

/** Returns the key-values from `response.responses[index]`, or none if that is not a Range response. */
export function foundBy(response: TxnResponse, index: number): readonly KeyValue[] {
  const answer = response.responses[index]?.response;
  return answer?.case === "responseRange" ? answer.value.kvs : [];
}

/** Leaves the queue: deletes `place.key` if it is still that entry. */
export async function leave(kv: KvBackend, place: QueueEntry, call: Call): Promise<TxnResponse> {
  const op = create(RequestOpSchema, { request: { case: "requestDeleteRange", value: { key: place.key } } });
  return guarded(kv, place, [op], [], call);
}

/** Returns a call that can still write after `call` was canceled or has lost its permissions. */
export function cleanupCall(call: Call): Call {
  return new PlainCall(call.cleanupCaller ?? call.caller, undefined, call);
}

/** Removes the key of a canceled call from the queue. If the delete fails, the key stays until its lease expires. */
export async function leaveQuietly(kv: KvBackend, place: QueueEntry, call: Call): Promise<void> {
  await succeeds(leave(kv, place, cleanupCall(call)));
}

/**
 * Waits until all older keys in the queue are deleted, then returns a Range response with the caller's own key. Returns
 * undefined as soon as the caller's key is deleted, for example because its lease expired.
 *
 * Each waiter watches only the older key directly before its own, so a deletion does not wake the whole queue.
 */
export async function waitForTurn(
  kv: KvBackend,
  watch: WatchBackend,
  prefix: Uint8Array,
  place: QueueEntry,
  call: Call,
  lifeline: Lifeline,
): Promise<RangeResponse | undefined> {
  const olderRequest = create(RangeRequestSchema, {
    key: prefix,
    rangeEnd: prefixRangeEnd(prefix),
    limit: 1n,
    sortOrder: SortOrder.DESCEND,
    sortTarget: SortTarget.CREATE,
    maxCreateRevision: place.createRevision - 1n,
  });
  call.requires?.(prefix, olderRequest.rangeEnd, "read");
  call.requires?.(place.key, emptyBytes, "write");
  for (;;) {
    lifeline.check();
    const older = await range(kv, olderRequest, call);
    const predecessor = older.kvs[0];
    if (predecessor === undefined) break;
    const gone = waitUntilGone(watch, predecessor.key, place.key, older.header!.revision, lifeline);
    if (!(await waitIn("queue", call, gone))) break;
  }
  lifeline.check();
  const own = await range(kv, keyRequest(place.key), call);
  lifeline.check();
  return own.kvs[0]?.createRevision === place.createRevision ? own : undefined;
}

/**
 * Waits until the key `predecessor` or the key `own` is deleted after `revision`. Returns false if the deleted key is
 * `own`, otherwise true.
 */
async function waitUntilGone(
  backend: WatchBackend,
  predecessor: Uint8Array,
  own: Uint8Array,
  revision: bigint,
  lifeline: Lifeline,
): Promise<boolean> {
  using watch = new InternalWatch(backend, lifeline);
  watch.watch(1n, { key: predecessor }, revision + 1n, "deletes");
  watch.watch(2n, { key: own }, revision + 1n, "deletes");
  const response = await watch.next();
  // The watch is canceled if its start revision is already compacted. `waitForTurn` then reads the queue again.
  return response.canceled || response.watchId === 1n;
}
