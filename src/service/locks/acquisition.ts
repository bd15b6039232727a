/**
 * Acquires a lock for a client that cannot renew its lease while it waits, as over REST. It uses the same queue as the
 * Lock and Election services. See "Locks and elections" in ../README.md.
 */
import { setTimeout as sleep } from "node:timers/promises";
import { create } from "@bufbuild/protobuf";
import type { Call } from "../../api/call";
import { PlainCall } from "../../api/plain-call";
import { compareBytes, emptyBytes } from "../../base/bytes";
import { afterEffect, GrpcCode, isRefusal, refuse, StoreError, succeeds } from "../../base/errors";
import type { LeaseId } from "../../base/ids";
import type { KeyValue } from "../../proto/gen/etcd/kv_pb";
import { LeaseRevokeRequestSchema, type RequestOp, RequestOpSchema } from "../../proto/gen/etcd/rpc_pb";
import type { KvBackend, WatchBackend } from "../backend";
import type { LeaseService } from "../rpc/lease";
import type { Lifeline } from "./internal-watch";
import { keepAlive } from "./keep-alive";
import {
  cleanupCall,
  foundBy,
  guarded,
  keyRequest,
  leave,
  oldestRequest,
  placeKey,
  putOp,
  type QueueEntry,
  queuePrefix,
  rangeOp,
  runWaitingCall,
  waitForTurn,
} from "./queue";

export type Leases = Pick<LeaseService, "renew" | "leaseRevoke" | "discard">;

export interface AcquireRequest {
  readonly name: Uint8Array;
  readonly lease: LeaseId;
  /** True if the lease was granted for this request. It is then revoked unless the lock is acquired. */
  readonly ownsLease: boolean;
  /** If undefined, a key that is already in the queue keeps its value. */
  readonly value: Uint8Array | undefined;
  readonly waitMs: number;
}

export type AcquireResult =
  | (QueueEntry & { readonly kind: "acquired"; readonly revision: bigint; readonly ttlSeconds: number })
  /** `holder` is the key that held the lock when the wait started. */
  | { readonly kind: "timed-out"; readonly holder: KeyValue }
  /** The key was deleted, but the lease still exists. */
  | { readonly kind: "removed" };

/** The request's key, and the queue, as of the request's last write. */
interface Place extends QueueEntry {
  readonly modRevision: bigint;
  /** Undefined if the request's key is the holder. */
  readonly holder: KeyValue | undefined;
  /** True if that write created the key. */
  readonly isNew: boolean;
}

/** A waiter whose read of the queue fails in one of these ways keeps its place, and reads again. */
const transientRefusals = ["overloaded", "noLeader", "leaderChanged", "timeout"] as const;
const retryMs = 250;
/** A shutdown cancels the requests that wait. */
const interruptionCodes: ReadonlySet<GrpcCode> = new Set([GrpcCode.unavailable, GrpcCode.canceled]);

function stillQueued(): StoreError {
  return new StoreError(
    GrpcCode.unavailable,
    "mutex: failed to leave the wait queue; the entry will be removed when its lease expires",
    false,
  );
}

/** The request was interrupted, and its key is known to be gone. */
export class LeftQueueError extends StoreError {
  constructor({ code, message, refusal }: StoreError) {
    super(code, message, true, refusal);
  }
}

export class Acquisition {
  readonly #key: Uint8Array;
  readonly #prefix: Uint8Array;
  #place: Place | undefined;
  #timedOut: AcquireResult | undefined;
  /** True if the request did not acquire the lock, but may have left its key in the queue. */
  #mayBeQueued = false;
  /** True if the request has deleted its key. False if it has left the key to a later request. */
  #hasLeft = false;

  /** @param outer Is canceled when the wait times out. */
  constructor(
    private readonly kv: KvBackend,
    private readonly watch: WatchBackend,
    private readonly leases: Leases,
    private readonly request: AcquireRequest,
    private readonly outer: PlainCall,
  ) {
    this.#key = placeKey(request.name, request.lease);
    this.#prefix = queuePrefix(request.name);
  }

  async run(): Promise<AcquireResult> {
    let result: AcquireResult;
    try {
      result = await runWaitingCall(this.outer, this.watch, (call, lifeline) =>
        this.#acquireOrUndo(call, lifeline),
      );
    } catch (error) {
      if (this.#hasLeft && error instanceof StoreError && interruptionCodes.has(error.code))
        throw new LeftQueueError(error);
      throw this.#mayBeQueued && !isRefusal(error, "leaseNotFound") ? afterEffect(error) : error;
    }
    if (result.kind === "timed-out" && this.#mayBeQueued) throw stillQueued();
    return result;
  }

  async #acquireOrUndo(call: Call, lifeline: Lifeline): Promise<AcquireResult> {
    let result: AcquireResult | undefined;
    try {
      return (result = await this.#acquire(call, lifeline));
    } catch (error) {
      if (this.#timedOut !== undefined && isRefusal(error, "canceled")) return this.#timedOut;
      throw error;
    } finally {
      if (result?.kind !== "acquired") this.#mayBeQueued = !(await this.#undo(cleanupCall(call)));
    }
  }

  async #acquire(call: Call, lifeline: Lifeline): Promise<AcquireResult> {
    lifeline.check();
    const entered = await this.#enter(call);
    // A retry gets the stored result of the first attempt, which describes the queue as it was then.
    const mayBeStale = call.idempotency !== undefined;
    let place = mayBeStale && entered.holder !== undefined ? await this.#claim(entered, call) : entered;
    if (place === undefined) return this.#removed(call);
    if (place.holder !== undefined && this.request.waitMs === 0)
      return { kind: "timed-out", holder: place.holder };
    let revision = place.modRevision;
    if (mayBeStale || place.holder !== undefined) {
      const own = await this.#wait(place, call, lifeline);
      if (own === undefined) return this.#removed(call);
      revision = own.header!.revision;
      if (!entered.isNew || own.kvs[0]!.modRevision !== place.modRevision) {
        place = await this.#claim(place, call);
        if (place === undefined) return this.#removed(call);
        // Keys that one transaction has created do not wait for each other, but only one of them is the holder.
        if (place.holder !== undefined) return { kind: "timed-out", holder: place.holder };
        revision = place.modRevision;
      }
    }
    // This is the last step, so that the client can count the TTL from the response.
    const ttlSeconds = await this.#renew(call);
    lifeline.check();
    return { kind: "acquired", key: this.#key, createRevision: place.createRevision, revision, ttlSeconds };
  }

  /** Creates the key, or takes over the one that an earlier request with this lease has created. */
  async #enter(call: Call): Promise<Place> {
    const { lease, value } = this.request;
    const key = this.#key;
    // The previous release reads stored results too, so the order of the responses must not change.
    const entered = await guarded(
      this.kv,
      { key, createRevision: 0n },
      [putOp(key, value ?? emptyBytes, lease), this.#holderOp()],
      [rangeOp(keyRequest(key)), this.#holderOp(), value ? putOp(key, value, lease) : this.#touchOp()],
      call,
    );
    const modRevision = entered.header!.revision;
    return (this.#place = {
      key,
      createRevision: entered.succeeded ? modRevision : foundBy(entered, 0)[0]!.createRevision,
      modRevision,
      holder: this.#otherHolder(foundBy(entered, 1)),
      isNew: entered.succeeded,
    });
  }

  /** Writes the key again, so that no earlier request deletes it. Returns undefined if the key is gone. */
  async #claim({ key, createRevision }: Place, call: Call): Promise<Place | undefined> {
    const withoutIdempotency = new PlainCall(call.caller, undefined, call);
    const then = [this.#touchOp(), this.#holderOp()];
    const claimed = await guarded(this.kv, { key, createRevision }, then, [], withoutIdempotency);
    if (!claimed.succeeded) return undefined;
    const holder = this.#otherHolder(foundBy(claimed, 1));
    const modRevision = claimed.header!.revision;
    return (this.#place = { key, createRevision, modRevision, holder, isNew: false });
  }

  async #wait(place: Place, call: Call, lifeline: Lifeline): ReturnType<typeof waitForTurn> {
    const turn = () => waitForTurn(this.kv, this.watch, this.#prefix, place, call, lifeline);
    const { holder } = place;
    // The timeout starts only behind another holder, so a request for a free lock succeeds on a slow server too.
    if (holder === undefined) return turn();
    const timer = setTimeout(() => {
      this.#timedOut = { kind: "timed-out", holder };
      this.outer.cancel();
    }, this.request.waitMs);
    const stopRenewing = keepAlive(() => this.leases.renew(this.request.lease, call));
    try {
      for (;;) {
        try {
          return await turn();
        } catch (error) {
          if (!isRefusal(error, ...transientRefusals)) throw error;
          await sleep(retryMs);
        }
      }
    } finally {
      clearTimeout(timer);
      stopRenewing();
    }
  }

  /** Finds out why the key is gone. Throws if its lease is gone too. */
  async #removed(call: Call): Promise<AcquireResult> {
    await this.#renew(call);
    return { kind: "removed" };
  }

  async #renew(call: Call): Promise<number> {
    const ttlSeconds = await this.leases.renew(this.request.lease, call);
    if (ttlSeconds === 0) throw refuse("leaseNotFound");
    return ttlSeconds;
  }

  /** Removes the request's key and its own lease. Returns false if the key may still be in the queue. */
  async #undo(call: Call): Promise<boolean> {
    const { lease, ownsLease } = this.request;
    const place = this.#place;
    const mayBeRetry = this.outer.idempotency !== undefined;
    // No other request uses this lease. Revoking it also deletes a key whose write had an unknown outcome.
    if (ownsLease && !mayBeRetry) {
      const revoked = this.leases.leaseRevoke(create(LeaseRevokeRequestSchema, { ID: lease }), call);
      this.#hasLeft = await succeeds(revoked);
      return this.#hasLeft || place === undefined;
    }
    // A retry needs the lease, because it gets the same one.
    if (place === undefined) return true;
    // Another request may have told the client that it holds the lock.
    if (place.holder === undefined && (mayBeRetry || !place.isNew)) return false;
    const left = leave(this.kv, place, call);
    if (!(await succeeds(left))) return false;
    this.#hasLeft = (await left).succeeded;
    if (ownsLease) await this.leases.discard(lease);
    return true;
  }

  #otherHolder([oldest]: readonly KeyValue[]): KeyValue | undefined {
    return oldest === undefined || compareBytes(oldest.key, this.#key) === 0 ? undefined : oldest;
  }

  #holderOp(): RequestOp {
    return rangeOp({ ...oldestRequest(this.#prefix), keysOnly: true });
  }

  /** Attaches the key to the lease and gives it a new mod revision, but keeps its value. */
  #touchOp(): RequestOp {
    const value = { key: this.#key, lease: this.request.lease, ignoreValue: true };
    return create(RequestOpSchema, { request: { case: "requestPut", value } });
  }
}
