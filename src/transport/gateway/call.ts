/** What unary and streaming calls over HTTP/1.1 have in common: metadata, limits and the final status. */
import type { IncomingMessage, ServerResponse } from "node:http";
import { InvariantError } from "../../base/assert";
import { GrpcCode, StoreError } from "../../base/errors";
import { grpcOverheadBytes } from "../../base/limits";
import type { Logger } from "../../base/log";
import type { ClientMetadata } from "../../api/admission";
import type { TracedRpc, TraceHeaders } from "../../api/call";
import { messageTooLarge, RpcCall, type RpcCore, unexpectedError } from "../../api/rpc-call";
import { certificateOf } from "../http/access/admin-access";
import { type Caller, type Credentials, tokenIn, unauthenticated } from "../../api/caller";
import type { BoundMethod } from "../../api/methods";
import { httpStatuses, metadataOf, parseGatewayTimeout } from "./headers";
import { JsonSyntaxError } from "./json-scanner";
import { localAddress, remoteAddress } from "../remote-address";

/** What all calls of a gateway share. */
export interface GatewayCore extends RpcCore {
  readonly namesClients: boolean;
  readonly requestBytesMax: number;
  readonly log: Logger;
  readonly onFatal: (error: Error) => void;
  readonly calls: Set<GatewayCall>;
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

/**
 * The last line of a stream that failed. Unavailable also has the fields of older etcd versions. Without them, Patroni 4.0.6
 * demotes its primary instead of renewing its lease at another member, and lua-resty-etcd does not mark the member as failed.
 */
export function errorLine({ code, message }: StoreError): string {
  const older =
    code === GrpcCode.unavailable
      ? { grpc_code: code, http_code: 503, http_status: "Service Unavailable" }
      : {};
  return `${JSON.stringify({ error: { code, message, ...older } })}\n`;
}

/** Answers with `{"code":…,"message":…}` and the HTTP status that belongs to the code. */
export function writeError(response: ServerResponse, error: StoreError, wrap = false): void {
  if (response.headersSent || response.destroyed) return;
  response.statusCode = httpStatuses[error.code];
  response.setHeader("content-type", "application/json");
  if (error.code === GrpcCode.unauthenticated) {
    response.setHeader("www-authenticate", error.message.replace(/[^\x20-\x7e]/g, " "));
  }
  response.end(wrap ? errorLine(error) : JSON.stringify({ code: error.code, message: error.message }));
}

export abstract class GatewayCall extends RpcCall<GatewayCore> implements ClientMetadata, Credentials {
  constructor(
    core: GatewayCore,
    bound: BoundMethod,
    protected readonly request: IncomingMessage,
    protected readonly response: ServerResponse,
  ) {
    super(core, bound, performance.now());
  }

  protected get client(): this {
    return this;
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

  get local(): TracedRpc["local"] {
    return localAddress(this.request.socket);
  }

  /** etcd's gateway reads these only with the prefix `Grpc-Metadata-`, which HTTP clients do not add. */
  get traceHeaders(): TraceHeaders {
    const { headers } = this.request;
    const read = (name: string) => (headers[`grpc-metadata-${name}`] ?? headers[name])?.toString();
    return { traceparent: read("traceparent"), tracestate: read("tracestate") };
  }

  metadata(name: string): string | undefined {
    return metadataOf(this.request.headers, name);
  }

  override get caller(): Caller {
    const caller = super.caller;
    if (this.core.admission.callers.enabled || caller.kind === "admin") return caller;
    // The gateway never logs a client in by its certificate, so the name must not look like that user's.
    const name = this.core.namesClients ? certificateOf(this.request)?.commonName : undefined;
    return unauthenticated(name && `${name} (gateway)`);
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
    this.core.observer.started?.(this.bound.method, this);
    this.response.on("close", () => this.abandon());
    this.response.on("error", () => this.abandon());
    this.request.on("error", () => this.abandon());
    const given = this.request.headers["grpc-timeout"];
    if (given !== undefined) {
      const text = String(given);
      const timeoutMs = parseGatewayTimeout(text);
      if (timeoutMs === null) {
        this.fail(new StoreError(GrpcCode.invalidArgument, `invalid grpc-timeout: ${text}`));
        return;
      }
      if (timeoutMs !== undefined) {
        if (timeoutMs < 0.001) return this.expire();
        this.startDeadline(timeoutMs);
      }
    }
    this.read();
  }

  /** Begins to read the body. */
  protected abstract read(): void;
  /** Sends an error status to the client. Called at most once. */
  protected abstract writeFailure(status: StoreError): void;

  /** Converts whatever was thrown to the status for the client. Logs it if it is unexpected. */
  protected statusOf(error: unknown): StoreError {
    if (error instanceof StoreError) return error;
    if (error instanceof JsonSyntaxError) return new StoreError(GrpcCode.invalidArgument, error.message);
    const problem = error instanceof Error ? error : new Error(String(error));
    this.core.log.error("a gateway call failed unexpectedly", { method: this.method.name, error: problem });
    if (problem instanceof InvariantError) this.core.onFatal(problem);
    return unexpectedError(problem, this.row);
  }

  protected fail(error: unknown): void {
    if (this.over) return;
    const status = this.statusOf(error);
    this.auditDenial(status);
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
    this.answeredAtMs = performance.now();
    this.stopDeadline();
  }

  protected release(): void {
    this.core.calls.delete(this);
  }

  /**
   * Records how much memory this call's requests use, and throws if a limit is exceeded. `bytes` is the size of the
   * request that is being read. `waitingBytes` is the size of the requests queued for the handler.
   */
  protected override hold(bytes: number, waitingBytes = 0): void {
    if (bytes > bodyBytesMax(this.core) && bytes + waitingBytes > this.heldBytes)
      throw messageTooLarge(bytes, this.core.requestBytesMax + grpcOverheadBytes);
    super.hold(bytes + waitingBytes);
  }

  /**
   * Called when a cancel listener throws. `statusOf` logs unexpected errors, and ends the process on an
   * `InvariantError`.
   */
  protected override listenerFailed(error: unknown): void {
    this.statusOf(error);
  }
}
