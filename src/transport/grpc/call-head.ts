/** The parsed and validated headers of a gRPC call. Calls with identical headers may share one instance. */
import { GrpcCode, StoreError } from "../../base/errors";
import type { RequestHeaders } from "../http2/request";
import type { HeaderList } from "../http2/stream";
import type { TraceHeaders } from "../../api/call";
import { type Credentials, tokenIn } from "../../api/caller";
import { type BoundMethod, type BoundMethods, unimplemented } from "../../api/methods";
import { grpcContentType, isUtf8Header, parseTimeoutMs } from "./metadata";

export class CallHead implements Credentials, TraceHeaders {
  /** If the headers are invalid, the call fails with this error and no handler runs. Otherwise undefined. */
  refusal:
    { readonly status: StoreError; readonly httpStatus: number; readonly headers?: HeaderList } | undefined;
  contentType = "application/grpc";
  bound: BoundMethod | undefined;
  timeoutMs: number | undefined;
  readonly version: string | undefined;
  readonly versionIsUtf8: boolean;
  readonly hasLeader: boolean;
  readonly confirm: string | undefined;
  readonly token: string | undefined;
  readonly traceparent: string | undefined;
  readonly tracestate: string | undefined;
  /** Whether the client may compress its messages with gzip. */
  gzip = false;
  /**
   * Whether responses are compressed with gzip. As in grpc-go, compressed requests get compressed responses, unless the
   * client sends a `grpc-accept-encoding` without gzip.
   */
  compressesAnswers = false;

  constructor(
    methods: BoundMethods,
    headers: RequestHeaders,
    readonly connection: Pick<Credentials, "certificate"> = {},
  ) {
    // Some clients repeat metadata. As in etcd, the first value counts. Only lists are joined.
    this.token = tokenIn((name) => headers.first(name));
    this.confirm = headers.get("keelson-confirm");
    this.traceparent = headers.first("traceparent");
    this.tracestate = this.traceparent && headers.get("tracestate");
    this.version = headers.first("client-api-version");
    this.versionIsUtf8 = this.version === undefined || isUtf8Header(this.version);
    this.hasLeader = headers.first("hasleader") === "true";
    const given = headers.first("content-type");
    const contentType = grpcContentType(given);
    if (contentType === undefined) {
      const shown = JSON.stringify(given ?? "");
      this.#refuse(GrpcCode.invalidArgument, `invalid gRPC request content-type ${shown}`, 415);
      return;
    }
    if (headers.method !== "POST") {
      const shown = JSON.stringify(headers.method ?? "");
      const text = `Received a HEADERS frame with :method ${shown} which should be POST`;
      this.#refuse(GrpcCode.internal, text, 405);
      return;
    }
    const timeout = headers.first("grpc-timeout");
    const timeoutMs = timeout === undefined ? undefined : parseTimeoutMs(timeout);
    if (typeof timeoutMs === "string") {
      this.#refuse(GrpcCode.internal, timeoutMs, 400);
      return;
    }
    this.timeoutMs = timeoutMs;
    this.contentType = contentType;
    const path = headers.path ?? "";
    this.bound = methods.get(path);
    if (this.bound === undefined) {
      this.refusal = { status: unimplemented(methods, path), httpStatus: 200 };
      return;
    }
    const encoding = headers.first("grpc-encoding");
    if (encoding === "gzip") {
      const accepted = headers.get("grpc-accept-encoding");
      this.gzip = true;
      this.compressesAnswers = accepted === undefined || /(?:^|[, ])gzip(?:$|[, ])/.test(accepted);
    } else if (encoding !== undefined && encoding !== "identity") {
      const text = `grpc: Decompressor is not installed for grpc-encoding ${JSON.stringify(encoding)}`;
      const headers: HeaderList = [["grpc-accept-encoding", "identity,gzip"]];
      this.refusal = { status: new StoreError(GrpcCode.unimplemented, text), httpStatus: 200, headers };
    }
  }

  get certificate(): Credentials["certificate"] {
    return this.connection.certificate;
  }

  #refuse(code: GrpcCode, text: string, httpStatus: number): void {
    this.refusal = { status: new StoreError(code, text), httpStatus };
  }
}
