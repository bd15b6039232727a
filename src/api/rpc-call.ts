/** The bookkeeping of one RPC, over gRPC or the JSON gateway: caller, deadline, admission, memory and metrics. */
import type { DescMethod } from "@bufbuild/protobuf";
import { type ByteBudget, clientOf } from "../base/byte-budget";
import { GrpcCode, messageOf, publicMessageOf, refuse, StoreError } from "../base/errors";
import { Trace } from "../base/trace";
import { KV, Lease, Maintenance } from "../proto/gen/etcd/rpc_pb";
import { Health } from "../proto/gen/grpc/health_pb";
import type { Admission, ClientMetadata } from "./admission";
import { isDenial } from "./audit";
import type { Call, TracedRpc, TraceHeaders } from "./call";
import type { Caller, Credentials } from "./caller";
import { Cancelable } from "./cancelable";
import type { Deadlines } from "./deadlines";
import type { LeaderWatch } from "./leader-watch";
import type { BoundMethod, Method } from "./methods";
import type { GrpcObserver, HandledCall } from "./observer";
import { onlyReads } from "./reads";

/** What all calls of one server share. */
export interface RpcCore {
  readonly admission: Admission;
  readonly observer: GrpcObserver;
  readonly deadlines: Deadlines;
  /** When there is no leader, this cancels the streams that were opened with the `hasleader` header. */
  readonly leaderWatch: LeaderWatch;
  /** Requests that are incomplete, wait for their handler, or are large and unanswered. Shared by address, because logins come later. */
  readonly requests: ByteBudget;
  /** Responses that clients have not read yet. */
  readonly responses: ByteBudget;
}

/** A Range response of at least this size is a bulk item of its budget. */
const bulkBytesMin = 1024 ** 2;
/** The response to a write is never dropped up to this size. */
const smallResponseBytesMax = 16 * 1024;
/** A keep-alive or probe may always buffer this many bytes of requests. */
const essentialRequestBytesMax = 4 * 1024;
/** The memory of a call that stays open for its unread response. */
const openCallBytes = 2 * 1024;

export function deadlineExceeded(): StoreError {
  return new StoreError(GrpcCode.deadlineExceeded, "context deadline exceeded", false);
}

/** The text is grpc-go's, which etcd's clients know. */
export function messageTooLarge(bytes: number, bytesMax: number): StoreError {
  const text = `grpc: received message larger than max (${bytes} vs. ${bytesMax})`;
  return new StoreError(GrpcCode.resourceExhausted, text);
}

/** The status for an error that is not a refusal. Its text may quote anything, so only RPCs for root return it. */
export function unexpectedError(error: unknown, { permission }: Method): StoreError {
  return new StoreError(
    GrpcCode.unknown,
    (permission === "root" ? messageOf : publicMessageOf)(error),
    false,
  );
}

export abstract class RpcCall<Core extends RpcCore> extends Cancelable implements Call, TracedRpc {
  deadlineAtMs: number | undefined;
  readonly trace: Trace;
  /** Set once the status of the call is decided. Nothing is sent after that. */
  protected over = false;
  /**
   * The time at which the response was queued for a slow client. Metrics use it as the end of the call, so that waiting
   * for the client does not count as server latency.
   */
  protected answeredAtMs: number | undefined;
  /** This call's part of `core.requests`. */
  protected heldBytes = 0;
  #deadlineTicket = 0;
  #caller: Caller | undefined;
  #reader: string | undefined;
  #releaseToken: (() => void) | undefined;

  constructor(
    protected readonly core: Core,
    readonly bound: BoundMethod,
    startedAtMs: number,
  ) {
    super();
    this.trace = new Trace(startedAtMs);
  }

  abstract get remote(): string;
  abstract get local(): TracedRpc["local"];
  abstract get traceHeaders(): TraceHeaders;
  protected abstract get client(): ClientMetadata & Credentials;
  /** Ends the call with an error status, unless it is over. */
  protected abstract fail(status: StoreError): void;
  /** Called once when the call ends, to remove it from the transport's own counters. */
  protected abstract release(endedAtMs: number): void;

  get method(): DescMethod {
    return this.bound.method.desc;
  }

  get row(): Method {
    return this.bound.method;
  }

  /** Details for metrics and logs. Only unary calls have them. */
  protected get handled(): HandledCall | undefined {
    return undefined;
  }

  /** The authenticated caller. Not cached for streams, because a token may expire while the stream is open. */
  get caller(): Caller {
    const { admission } = this.core;
    if (!admission.callers.enabled || this.bound.kind === "stream")
      return admission.callerOf(this.client, this);
    this.#caller ??= admission.callerOf(this.client, this);
    return this.#caller;
  }

  /** Called when the deadline has passed. */
  expire(): void {
    this.cancelWith(deadlineExceeded());
  }

  /** Ends the call from the server's side. Both the client and the handler are notified. */
  cancelWith(status: StoreError): void {
    if (this.over) return;
    this.fail(status);
    this.cancel();
  }

  /** Called when the client has canceled the call or the connection is closed. */
  abandon(): void {
    if (this.close(GrpcCode.canceled)) this.cancel();
  }

  protected startDeadline(timeoutMs: number): void {
    this.deadlineAtMs = this.trace.startedAtMs + timeoutMs;
    this.#deadlineTicket = this.core.deadlines.arm(this, this.deadlineAtMs);
  }

  protected stopDeadline(): void {
    if (this.#deadlineTicket !== 0) this.core.deadlines.disarm(this, this.#deadlineTicket);
  }

  /** Throws if admission control refuses the call. `serializable` is the flag of that name in a Range request. */
  protected admit(serializable: boolean): void {
    const { bound, client, core } = this;
    core.admission.admitRpc(bound, this.caller, client, serializable);
    if (bound.kind === "stream" && client.hasLeader) core.leaderWatch.add(this);
    // Calls for locks and elections may wait as long as a stream stays open.
    if (!this.over && (bound.kind === "stream" || bound.method.permission === "inner"))
      this.#releaseToken ??= this.caller.holdToken?.();
  }

  /** Sets how many bytes of requests this call has in memory. Throws if more bytes exceed the server's limit. */
  protected hold(bytes: number): void {
    const more = bytes - this.heldBytes;
    this.heldBytes = bytes;
    if (more === 0) return;
    const { requests } = this.core;
    const sender = clientOf("", this.remote);
    requests.add(sender, more);
    if (more < 0 || requests.admits(sender, 0) || (this.isEssential && bytes <= essentialRequestBytesMax))
      return;
    throw refuse("overloaded");
  }

  /** Keep-alives and probes are served however much memory other calls hold. */
  protected get isEssential(): boolean {
    const { method } = this;
    return (
      method === Lease.method.leaseKeepAlive ||
      method === Maintenance.method.status ||
      method.parent === Health
    );
  }

  /** The name of the client in `core.responses`. */
  get #readerName(): string {
    return (this.#reader ??= clientOf(this.caller.user, this.remote));
  }

  /** Whether the client may leave a response of `bytes` unread, beside those that are unread already. */
  protected mayBuffer(bytes: number, isBulk = false): boolean {
    const { responses } = this.core;
    return responses.fits(bytes) || this.isEssential || responses.admits(this.#readerName, bytes, isBulk);
  }

  refuseBesideUnread(bytes: number): void {
    if (!this.mayBuffer(bytes, true)) throw refuse("overloaded");
  }

  /**
   * Throws if the response of a unary call must not be buffered. Writes are refused before they run, but
   * pipelined ones are all admitted before the first response is counted, so they may have been applied.
   */
  protected checkResponse(bytes: number): void {
    if (this.method === KV.method.range) {
      if (!this.mayBuffer(bytes, bytes >= bulkBytesMin)) throw refuse("overloaded");
    } else if (bytes > smallResponseBytesMax && !this.mayBuffer(0))
      throw refuse(onlyReads(this.method, this.handled?.request) ? "overloaded" : "responseUnread");
  }

  /** Counts a response as unread until the returned function is called. */
  protected holdResponse(bytes: number): () => void {
    const isBulk =
      bytes >= bulkBytesMin && (this.method === KV.method.range || this.method === KV.method.rangeStream);
    return this.core.responses.hold(this.#readerName, bytes + openCallBytes, isBulk);
  }

  /** Reports a failed authentication or permission check to the audit log. Other errors are ignored. */
  protected auditDenial(error: StoreError): void {
    if (isDenial(error)) this.core.admission.member.denied?.(this.row, this, error, this.handled?.request);
  }

  /** Removes the call from all counters, and reports its status to the observer. False if it had already ended. */
  protected close(code: GrpcCode, error?: StoreError): boolean {
    if (this.over) return false;
    this.over = true;
    this.#releaseToken?.();
    if (this.bound.kind === "stream") this.core.leaderWatch.delete(this);
    this.stopDeadline();
    if (this.heldBytes !== 0) this.hold(0);
    const endedAtMs = this.answeredAtMs ?? performance.now();
    this.release(endedAtMs);
    this.core.observer.handled?.(
      this.row,
      code,
      endedAtMs - this.trace.startedAtMs,
      this.handled,
      this,
      error,
    );
    return true;
  }
}
