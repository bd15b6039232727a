/**
 * What unary and streaming calls over HTTP/1.1 have in
 * common: metadata, deadline, limits and the final status.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { DescMethod } from "@bufbuild/protobuf";
import { InvariantError } from "../../base/assert";
import { GrpcCode, refuse, StoreError } from "../../base/errors";
import { grpcOverheadBytes } from "../../base/limits";
import type { Logger } from "../../base/log";
import type { Admission, ClientMetadata } from "../../api/admission";
import type { Call } from "../../api/call";
import { certificateNameOf } from "../http/admin-access";
import { type Caller, type Credentials, tokenIn, unauthenticated } from "../../api/caller";
import { Cancelable } from "../../api/cancelable";
import type { LeaderWatch } from "../../api/leader-watch";
import type { Deadlines } from "../../api/deadlines";
import type { GrpcObserver, HandledCall } from "../../api/observer";
import type { BoundMethod } from "../../api/methods";
import { httpStatus, metadataOf, parseGatewayTimeout } from "./headers";
import { JsonSyntaxError } from "./json-scanner";
import { isDenial } from "../../api/audit";
import { Trace } from "../../base/trace";
import { remoteAddress } from "../remote-address";

/** What all calls of a gateway share. */
export interface GatewayCore {
  readonly admission: Admission;
  readonly namesClients: boolean;
  readonly requestBytesMax: number;
  readonly observer: GrpcObserver;
  readonly log: Logger;
  readonly onFatal: (error: Error) => void;
  readonly deadlines: Deadlines;
  readonly calls: Set<GatewayCall>;
  /** When there is no leader, this cancels the streams that were opened with the `hasleader` header. */
  readonly leaderWatch: LeaderWatch;
  /**
   * Bytes of received requests that are incomplete or wait for their handler. Limited by `bufferedBytesMax`.
   */
  bufferedBytes: number;
  readonly bufferedBytesMax: number;
  /** Bytes of large answers that are being written. Limited by `answerBytesMax`. */
  answerBytes: number;
  readonly answerBytesMax: number;
}

/** Headers that etcd's gateway adds to every answer of a service. */
export const answerHeaders = {
  "content-type": "application/json",
  "grpc-metadata-content-type": "application/grpc",
} as const;

/**
 * JSON text may be larger than the encoded message by this
 * factor, because of base64, field names and escapes.
 */
const jsonExpansionMax = 4;

/** The size limit for a request's JSON text. Longer JSON is refused even if its protobuf encoding would be small. */
export function bodyBytesMax({ requestBytesMax }: GatewayCore): number {
  return (requestBytesMax + grpcOverheadBytes) * jsonExpansionMax;
}

/** Answers with `{"code":…,"message":…}` and the HTTP status that belongs to the code. */
export function writeError(response: ServerResponse, error: StoreError, wrap = false): void {
  if (response.headersSent || response.destroyed) return;
  const body = { code: error.code, message: error.message };
  const text = JSON.stringify(wrap ? { error: body } : body);
  response.statusCode = httpStatus(error.code);
  response.setHeader("content-type", "application/json");
  if (error.code === GrpcCode.unauthenticated) {
    response.setHeader("www-authenticate", error.message.replace(/[^\x20-\x7e]/g, " "));
  }
  response.end(wrap ? `${text}\n` : text);
}

/** Converts whatever was thrown to the status for the client. Logs it if it is unexpected. */
function statusOf(error: unknown, core: GatewayCore, method: DescMethod): StoreError {
  if (error instanceof StoreError) return error;
  if (error instanceof JsonSyntaxError) return new StoreError(GrpcCode.invalidArgument, error.message);
  const problem = error instanceof Error ? error : new Error(String(error));
  core.log.error("a gateway call failed unexpectedly", { method: method.name, error: problem });
  if (problem instanceof InvariantError) core.onFatal(problem);
  return new StoreError(GrpcCode.unknown, problem.message, false);
}

export abstract class GatewayCall extends Cancelable implements Call, ClientMetadata, Credentials {
  deadlineAtMs: number | undefined;
  /** Set once the status of the call is decided. Nothing is sent after that. */
  protected over = false;
  readonly trace = new Trace(performance.now());
  #answeredAtMs: number | undefined;
  #deadlineTicket = 0;
  #caller: Caller | undefined;
  #held = 0;

  constructor(
    protected readonly core: GatewayCore,
    readonly bound: BoundMethod,
    protected readonly request: IncomingMessage,
    protected readonly response: ServerResponse,
  ) {
    super();
  }

  get method(): DescMethod {
    return this.bound.method.desc;
  }

  get userAgent(): string | undefined {
    return this.request.headers["user-agent"];
  }

  get confirm(): string | undefined {
    return this.metadata("keelson-confirm") ?? this.request.headers["keelson-confirm"]?.toString();
  }

  get remote(): string {
    return remoteAddress(this.request.socket);
  }

  /** Details for metrics and logs. Only unary calls have them. */
  protected get handled(): HandledCall | undefined {
    return undefined;
  }

  metadata(name: string): string | undefined {
    return metadataOf(this.request.headers, name);
  }

  /** The authenticated caller. Not cached for streams, because a token may expire while the stream is open. */
  get caller(): Caller {
    const { admission } = this.core;
    if (!admission.callers.enabled) {
      // The gateway never logs a client in by its certificate, so the name must not look like that user's.
      const name = this.core.namesClients ? certificateNameOf(this.request) : undefined;
      return unauthenticated(name && `${name} (gateway)`);
    }
    if (this.bound.kind === "stream") return admission.callerOf(this);
    this.#caller ??= admission.callerOf(this);
    return this.#caller;
  }

  /** The call's auth token. As in etcd, the gateway does not authenticate users by client certificate. */
  get token(): string | undefined {
    return tokenIn((name) => this.metadata(name));
  }

  /**
   * Calls `begin` as soon as the call's auth token can be checked, which is usually synchronously. If this member has
   * not yet applied the log entry that issued the token, `begin` runs after the member has caught up.
   */
  protected settled(begin: () => void): void {
    const settled = this.core.admission.settle(this);
    if (settled === undefined) return begin();
    settled
      .then(() => {
        if (!this.over) begin();
      })
      .catch((error: unknown) => this.fail(error));
  }

  get version(): string | undefined {
    return this.metadata("client-api-version");
  }

  /** Always true: the gateway drops header values that are not printable ASCII. */
  get versionIsUtf8(): boolean {
    return true;
  }

  get hasLeader(): boolean {
    return this.metadata("hasleader") === "true";
  }

  /** Counts the call as active, starts its deadline and begins to read the body. */
  start(): void {
    this.core.calls.add(this);
    this.core.observer.started?.(this.bound.method);
    this.response.on("close", () => this.#clientLeft());
    this.response.on("error", () => this.#clientLeft());
    this.request.on("error", () => this.#clientLeft());
    const given = this.request.headers["grpc-timeout"];
    if (given !== undefined) {
      const text = String(given);
      const timeoutMs = parseGatewayTimeout(text);
      if (timeoutMs === null) {
        this.fail(new StoreError(GrpcCode.invalidArgument, `invalid grpc-timeout: ${text}`));
        return;
      }
      if (timeoutMs !== undefined) {
        this.deadlineAtMs = this.trace.startedAtMs + timeoutMs;
        if (timeoutMs < 0.001) {
          this.expire();
          return;
        }
        this.#deadlineTicket = this.core.deadlines.arm(this, this.deadlineAtMs);
      }
    }
    this.read();
  }

  /** Called when the deadline has passed. */
  expire(): void {
    this.cancelWith(new StoreError(GrpcCode.deadlineExceeded, "context deadline exceeded", false));
  }

  /** Ends the call from the server's side. Both the client and the handler are notified. */
  cancelWith(status: StoreError): void {
    if (this.over) return;
    this.fail(status);
    this.cancel();
  }

  /** Begins to read the body. */
  protected abstract read(): void;
  /** Sends an error status to the client. Called at most once. */
  protected abstract writeFailure(status: StoreError): void;

  protected statusOf(error: unknown): StoreError {
    return statusOf(error, this.core, this.method);
  }

  protected fail(error: unknown): void {
    if (this.over) return;
    const status = this.statusOf(error);
    if (isDenial(status))
      this.core.admission.member.denied?.(this.bound.method, this, status, this.handled?.request);
    this.close(status.code, status);
    this.writeFailure(status);
    // Discards the rest of the body. Otherwise the connection's next request could not be read.
    this.request.resume();
  }

  /**
   * Called when the response is ready to send. Stops the latency measurement and the deadline timer, so that a client
   * that reads slowly affects neither.
   */
  protected answered(): void {
    this.#answeredAtMs = performance.now();
    if (this.#deadlineTicket !== 0) this.core.deadlines.disarm(this, this.#deadlineTicket);
  }

  /**
   * Ends the call: removes it from all counters, and reports its status to the observer. Returns false if the call had
   * already ended.
   */
  protected close(code: GrpcCode, error?: StoreError): boolean {
    if (this.over) return false;
    this.over = true;
    this.hold(0);
    this.core.calls.delete(this);
    this.core.leaderWatch.delete(this);
    if (this.#deadlineTicket !== 0) this.core.deadlines.disarm(this, this.#deadlineTicket);
    const durationMs = (this.#answeredAtMs ?? performance.now()) - this.trace.startedAtMs;
    this.core.observer.handled?.(this.bound.method, code, durationMs, this.handled, this, error);
    return true;
  }

  /**
   * Records how much memory this call's requests use, and throws if a limit is exceeded. `bytes` is the size of the
   * request that is being read. `waitingBytes` is the size of the requests queued for the handler.
   */
  protected hold(bytes: number, waitingBytes = 0): void {
    const more = bytes + waitingBytes - this.#held;
    this.#held += more;
    this.core.bufferedBytes += more;
    if (more <= 0) return;
    if (bytes > bodyBytesMax(this.core)) {
      const bytesMax = this.core.requestBytesMax + grpcOverheadBytes;
      throw new StoreError(
        GrpcCode.resourceExhausted,
        `grpc: received message larger than max (${bytes} vs. ${bytesMax})`,
      );
    }
    if (this.core.bufferedBytes > this.core.bufferedBytesMax) {
      throw refuse("overloaded");
    }
  }

  /** Throws if admission control refuses the call. `serializable` is the flag of that name in a Range request. */
  protected admit(serializable: boolean): void {
    this.core.admission.admitRpc(this.bound, this.caller, this, serializable);
    if (this.bound.kind === "stream" && this.hasLeader) this.core.leaderWatch.add(this);
  }

  /** Called when the connection closes. Cancels the call if it has not ended yet. */
  #clientLeft(): void {
    if (this.over) return;
    this.close(GrpcCode.canceled);
    this.cancel();
  }

  /**
   * Called when a cancel listener throws. `statusOf` logs unexpected errors, and ends the process on an
   * `InvariantError`.
   */
  protected override listenerFailed(error: unknown): void {
    this.statusOf(error);
  }
}
