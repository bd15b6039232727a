/** The Watch service (E11). It connects each client's gRPC stream to its own `WatchStream` in the watch hub. */
import { clientOf } from "../../base/byte-budget";
import { GrpcCode, grpcCodeNames, type QuotaError, refuse, StoreError } from "../../base/errors";
import type { SampledMessage } from "../../base/trace";
import type {
  WatchCreateRequest,
  WatchRequest,
  WatchRequestSchema,
  WatchResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import type { Call, ServerStream } from "../../api/call";
import { type Caller, nobody } from "../../api/caller";
import type { WatchStream } from "../../watch/stream";
import type { WatchBackend } from "../backend";
import { RequestOrder } from "./request-order";

type ClientStream = ServerStream<typeof WatchRequestSchema, typeof WatchResponseSchema>;

interface OpenStream {
  readonly call: Call;
  /** The login that the stream ends with. */
  login?: Caller;
  stopListening?: () => void;
  /** Who most recently created a watch on the stream. */
  caller: Caller;
  /** Ends the stream with this error. */
  fail(error: unknown): void;
  /** Ends the stream without an error. */
  finish(): void;
  /** Returns whether all messages in a gateway request body have been processed. Unset until the body has ended. */
  isRequestHandled?: () => boolean;
  readonly overQuota: ((error: QuotaError) => void) | undefined;
}

export class WatchService {
  /** Bytes of events that are queued for slow clients, for metrics. */
  queuedBytes = 0;
  /** The streams on which a watch was created. */
  readonly #open = new Map<WatchStream, OpenStream>();
  /** The open streams with their calls, for the reports that list watching clients. */
  readonly streams = new Map<WatchStream, Call>();

  constructor(private readonly backend: WatchBackend) {
    backend.onAuthChange?.(() => this.#endForbidden());
  }

  /**
   * Ends streams that have no valid login, and cancels watches whose callers have lost the read permission. As in etcd,
   * the expiry of a token from the Authenticate RPC does not end a watch.
   */
  #endForbidden(): void {
    if (this.backend.requiresLogin !== true) return;
    for (const [watching, open] of this.#open) {
      // The watch was created while authentication was off. Its client may still have sent a certificate or a token.
      if (open.caller.authRevision === undefined) open.caller = this.#identify(watching, open);
      const { caller } = open;
      if (caller.kind === "member") continue;
      if (caller.authRevision === undefined || caller.hasBadToken === true) {
        endStream(watching, open, caller);
        continue;
      }
      watching.cancelWhere((range) => {
        const refusal = this.backend.refusalNow?.(range, caller);
        if (refusal === undefined) return undefined;
        failIfUnnoticed(open, refusal);
        return reasonOf(refusal);
      });
    }
  }

  /** Returns the current caller, and ends the stream with its login. A token may be accepted only after a stream began. */
  #identify(watching: WatchStream, open: OpenStream): Caller {
    const { caller } = open.call;
    if (caller.onEnd === undefined || caller === open.login) return caller;
    open.stopListening?.();
    open.login = caller;
    open.stopListening = caller.onEnd(() => {
      if (this.backend.requiresLogin === true || caller.kind === "admin") endStream(watching, open, caller);
    });
    return caller;
  }

  /**
   * Serves one stream until the client cancels it, its connection breaks, or the member stops. As in etcd, a client
   * that has half-closed the stream still receives events. `overQuota` is called before a watch is refused by a quota.
   */
  async watch(stream: ClientStream, call: Call, overQuota?: (error: QuotaError) => void): Promise<void> {
    const backend = this.backend;
    const ended = Promise.withResolvers<void>();
    const open: OpenStream = { call, caller: nobody, fail: ended.reject, finish: ended.resolve, overQuota };
    let queuedBytes = 0;
    const queued = (bytes: number): void => {
      this.queuedBytes += bytes - queuedBytes;
      queuedBytes = bytes;
    };
    const resumeWhenDrained = (): void =>
      void stream.drained().then(() => {
        queued(0);
        watching.drained();
        finishIfIdle(watching, open);
      });
    const watching: WatchStream = backend.hub.openStream(
      {
        send(message) {
          if (stream.send(message)) return true;
          queued(stream.unsentBytes || message.chunks.reduce((sum, { length }) => sum + length, 0));
          resumeWhenDrained();
          return false;
        },
        hasMemoryFor(bytes) {
          if (stream.hasMemoryFor?.(bytes) !== false) return true;
          resumeWhenDrained();
          return false;
        },
        waitsForClient: () => stream.waitsForClient?.() ?? watching.paused,
        watchersChanged: (key, sign) => {
          backend.quotas?.watches.changed(watching, this.#open.get(watching)?.caller.user ?? "", key, sign);
          finishIfIdle(watching, open);
        },
        watcherFailed: (reason) => failIfUnnoticed(open, new StoreError(GrpcCode.aborted, reason)),
      },
      backend.monotonicMs(),
    );
    this.streams.set(watching, call);
    let removeStop = () => {};
    try {
      call.onCancel(() => open.fail(refuse(backend.stopping ? "stopped" : "watchCanceled")));
      removeStop = backend.onStop(() => open.fail(refuse("stopped")));
      this.#read(stream, watching, open).catch(open.fail);
      await ended.promise;
    } finally {
      removeStop();
      open.stopListening?.();
      this.streams.delete(watching);
      this.#open.delete(watching);
      watching.close();
      queued(0);
    }
  }

  async #read(stream: ClientStream, watching: WatchStream, open: OpenStream): Promise<void> {
    this.#identify(watching, open);
    const sampled = new Map<WatchRequest["requestUnion"], SampledMessage>();
    const order = new RequestOrder({
      backend: this.backend,
      watching,
      isOverQuota: ({ key }) => this.backend.quotas?.isWatchLimited(open.call, key) === true,
      reserveCatchUp: (request) => this.backend.reserveCatchUp?.(request, open.call),
      handle: (request) => {
        const message = sampled.get(request);
        sampled.delete(request);
        message?.trace.enter("execute");
        const refusal = this.#handle(request, watching, open);
        message?.end(refusal);
        finishIfIdle(watching, open);
      },
      fail: open.fail,
    });
    for await (const { requestUnion } of stream.requests) {
      if (watching.closed) return;
      const message =
        requestUnion.case === "createRequest"
          ? open.call.trace?.sampleMessage?.(requestUnion.value)
          : undefined;
      if (message !== undefined) {
        message.trace.enter("queue");
        sampled.set(requestUnion, message);
      }
      order.add(requestUnion);
      while (order.backpressure !== undefined) await order.backpressure;
      // Reads no further requests until the client has read its responses, so that these do not pile up.
      while (watching.paused && !watching.closed) await stream.drained();
    }
    if (stream.isGateway === true) open.isRequestHandled = () => order.isEmpty;
    finishIfIdle(watching, open);
  }

  /** Returns the error with which a create request was refused, if any. */
  #handle(
    requestUnion: WatchRequest["requestUnion"],
    watching: WatchStream,
    open: OpenStream,
  ): StoreError | undefined {
    if (requestUnion.case === "createRequest") return this.#create(requestUnion.value, watching, open);
    if (requestUnion.case === "cancelRequest") watching.cancel(requestUnion.value.watchId);
    else if (requestUnion.case === "progressRequest") watching.requestProgress();
    // An unknown kind of request, from a newer client, is ignored, as in etcd.
    return undefined;
  }

  #create(request: WatchCreateRequest, watching: WatchStream, open: OpenStream): StoreError | undefined {
    const { call } = open;
    if (open.login?.hasExpired === true && this.backend.requiresLogin === true)
      return endStream(watching, open, open.login);
    const refusal = request.startRevision < 0n ? undefined : this.backend.refusal?.(request, call);
    if (refusal !== undefined) {
      watching.reject(reasonOf(refusal));
      return refusal;
    }
    const excess =
      request.startRevision < 0n ? undefined : this.backend.quotas?.refusalOfWatch(call, request.key);
    if (excess !== undefined) {
      open.overQuota?.(excess);
      return rejectOverLimit(watching, open, excess);
    }
    watching.client ||= clientOf(call.caller.user, call.remote);
    if (!this.backend.hub.hasCapacity(watching, request))
      return rejectOverLimit(watching, open, refuse("tooManyWatchers"));
    open.caller = this.#identify(watching, open);
    watching.owner = { caller: open.caller, remote: call.remote };
    this.#open.set(watching, open);
    const outcome = watching.create(request);
    if (outcome === "accepted") return undefined;
    return outcome === "compacted"
      ? refuse("compacted")
      : new StoreError(GrpcCode.invalidArgument, "invalid watch");
  }
}

/**
 * Ends a gateway response that can have no further messages, because Patroni 4.0 ignores `canceled`. A half-closed gRPC
 * stream stays open, as in etcd: jetcd half-closes before it retries, and would report the watch as completed.
 */
function finishIfIdle(watching: WatchStream, { isRequestHandled, finish }: OpenStream): void {
  if (isRequestHandled === undefined || watching.watchers.size > 0) return;
  // The hub sends the `canceled` response after it has removed the watcher.
  queueMicrotask(() => {
    if (isRequestHandled() && watching.watchers.size === 0 && watching.queued === 0) finish();
  });
}

/**
 * Called when a watch is canceled for a reason that etcd does not have. Python's etcd3 library and its forks discard
 * that response, and report only the failure of the whole stream. Other clients keep their remaining watches.
 */
function failIfUnnoticed({ call, fail }: OpenStream, error: StoreError): void {
  if (call.userAgent?.includes("grpc-python") === true) fail(error);
}

function rejectOverLimit(watching: WatchStream, open: OpenStream, error: StoreError): StoreError {
  watching.reject(reasonOf(error));
  failIfUnnoticed(open, error);
  return error;
}

/** etcd's clients treat a canceled watch as final. After the status Unavailable, they log in and resume. */
function endStream(
  watching: WatchStream,
  open: OpenStream,
  { authRevision, hasExpired }: Caller,
): StoreError {
  const ended = hasExpired === true ? "tokenExpired" : "invalidAuthToken";
  const error = refuse(authRevision === undefined ? "authJustEnabled" : ended);
  open.fail(error);
  watching.close();
  return error;
}

/**
 * Formats an error as grpc-go does, because etcd's clients match a watch's cancel reason against that text.
 */
function reasonOf({ code, message }: StoreError): string {
  return `rpc error: code = ${grpcCodeNames[code]} desc = ${message}`;
}
