/** The Lock service. It only uses the KV, lease and watch services, as in etcd (E18). */
import { create } from "@bufbuild/protobuf";
import type { LockRequest, LockResponse, UnlockRequest, UnlockResponse } from "../../proto/gen/etcd/lock_pb";
import { LockResponseSchema, UnlockResponseSchema } from "../../proto/gen/etcd/lock_pb";
import {
  DeleteRangeRequestSchema,
  DeleteRangeResponseSchema,
  TxnRequestSchema,
  TxnResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { type Call, decodeAnswer } from "../../api/call";
import type { PlainCall } from "../../api/plain-call";
import { emptyBytes } from "../../base/bytes";
import type { KvBackend, WatchBackend } from "../backend";
import { type AcquireRequest, type AcquireResult, Acquisition, type Leases } from "./acquisition";
import { type Contender, contenderOf, valuesPerLockMax } from "./contender";
import {
  foundBy,
  guarded,
  keyRequest,
  leaveQuietly,
  oldestRequest,
  placeKey,
  lockError,
  putOp,
  queuePrefix,
  rangeOp,
  runLockCall,
  runWaitingCall,
  waitForTurn,
  withSessionLease,
} from "./queue";

export class LockService {
  constructor(
    private readonly kv: KvBackend,
    private readonly watch: WatchBackend,
  ) {}

  /**
   * Waits until the caller holds the lock, that is, until its key is the oldest in the queue.
   *
   * If the holder's lease expires, the next client gets the lock, though the old holder may still be working. So a
   * holder should write in transactions that compare the create revision of its lock key (the fencing token).
   */
  lock(request: LockRequest, outer: Call): Promise<LockResponse> {
    const kv = this.kv;
    return runWaitingCall(outer, this.watch, (call, lifeline) =>
      withSessionLease(kv, request.lease, call, async (lease) => {
        const prefix = queuePrefix(request.name);
        const key = placeKey(request.name, lease);
        const oldest = rangeOp(oldestRequest(prefix));
        const entered = await guarded(
          kv,
          { key, createRevision: 0n },
          [putOp(key, emptyBytes, lease), oldest],
          [rangeOp(keyRequest(key)), oldest],
          call,
        );
        const createRevision = entered.succeeded
          ? entered.header!.revision
          : foundBy(entered, 0)[0]!.createRevision;
        const place = { key, createRevision };
        const holder = foundBy(entered, 1)[0];
        if (holder === undefined || holder.createRevision === createRevision) {
          // If the call was aborted during the put, the client will never learn that it got the lock. So release the
          // lock.
          if (lifeline.ended !== undefined && entered.succeeded) await leaveQuietly(kv, place, call);
          lifeline.check();
          return create(LockResponseSchema, { header: entered.header!, key });
        }
        let own;
        try {
          own = await waitForTurn(kv, this.watch, prefix, place, call, lifeline);
        } catch (error) {
          await leaveQuietly(kv, place, call);
          throw error;
        }
        if (own === undefined) throw lockError("mutex: session is expired", "leaseNotFound");
        return create(LockResponseSchema, { header: own.header!, key });
      }),
    );
  }

  /** Like {@link lock}, with a timeout and a value. The lease is renewed until the result is known. */
  acquire(request: AcquireRequest, leases: Leases, call: PlainCall): Promise<AcquireResult> {
    return new Acquisition(this.kv, this.watch, leases, request, call).run();
  }

  /** Returns the holder and the first waiters in queue order, and the number of all of them. */
  async queue(
    name: Uint8Array,
    contendersMax: number,
    call: Call,
  ): Promise<{ readonly revision: bigint; readonly contenders: Contender[]; readonly length: number }> {
    const oldest = oldestRequest(queuePrefix(name));
    const success = [
      rangeOp({ ...oldest, limit: BigInt(contendersMax), keysOnly: true }),
      rangeOp({ ...oldest, limit: BigInt(valuesPerLockMax) }),
    ];
    const found = decodeAnswer(
      TxnResponseSchema,
      await this.kv.txn(create(TxnRequestSchema, { success }), call),
    );
    const withValues = foundBy(found, 1);
    const { response } = found.responses[0]!;
    return {
      revision: found.header!.revision,
      contenders: foundBy(found, 0).map((kv, at) => contenderOf(withValues[at] ?? kv)),
      length: response.case === "responseRange" ? Number(response.value.count) : 0,
    };
  }

  /** Releases the lock by deleting its key. Succeeds too if the key no longer exists. */
  unlock(request: UnlockRequest, call: Call): Promise<UnlockResponse> {
    return runLockCall(call, this.watch, async () => {
      const remove = create(DeleteRangeRequestSchema, { key: request.key });
      const answer = decodeAnswer(DeleteRangeResponseSchema, await this.kv.deleteRange(remove, call));
      return create(UnlockResponseSchema, { header: answer.header! });
    });
  }
}
