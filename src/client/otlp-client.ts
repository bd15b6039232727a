/** A client of OpenTelemetry collectors: OTLP over gRPC. It keeps one connection, and makes one call at a time. */
import { fromBinary } from "@bufbuild/protobuf";
import { anyUnpack } from "@bufbuild/protobuf/wkt";
import { attempt } from "../base/attempt";
import { GrpcCode } from "../base/errors";
import { RetryInfoSchema, StatusSchema } from "../proto/gen/grpc/status_pb";
import { type ExportTraceServiceResponse, TraceService } from "../proto/gen/opentelemetry/trace_pb";
import { dial } from "./dial";
import type { Connection } from "./grpc-connection";
import { names } from "./names";
import { callUnary, StatusError, unavailable } from "./unary-call";

const responseBytesMax = 64 * 1024;
const otherProtocolError =
  "the endpoint requires TLS or is not a gRPC server; use the port of a plaintext OTLP/gRPC receiver, usually 4317";

/** The codes after which OTLP allows a request to be sent again. */
const retryableCodes: ReadonlySet<GrpcCode> = new Set([
  GrpcCode.canceled,
  GrpcCode.deadlineExceeded,
  GrpcCode.resourceExhausted,
  GrpcCode.aborted,
  GrpcCode.outOfRange,
  GrpcCode.unavailable,
  GrpcCode.dataLoss,
]);

/** The delay after which the collector wants a failed request again. Undefined if it has sent no valid `RetryInfo`. */
export function retryDelayMsOf(error: unknown): number | undefined {
  if (!(error instanceof StatusError) || !retryableCodes.has(error.code)) return undefined;
  const delay = attempt(() =>
    fromBinary(StatusSchema, Buffer.from(error.details ?? "", "base64"))
      .details.map((detail) => anyUnpack(detail, RetryInfoSchema)?.retryDelay)
      .find((one) => one !== undefined),
  );
  return delay && Number(delay.seconds) * 1_000 + delay.nanos / 1e6;
}

export class OtlpClient {
  #connection: Connection | undefined;
  #isClosed = false;

  constructor(
    /** An http or unix URL. */
    private readonly url: string,
    /** The timeout of each call, including the time to connect. */
    private readonly timeoutMs: number,
  ) {}

  /** Sends an encoded `ExportTraceServiceRequest`. Rejects with a `StoreError`, and does not retry. */
  async export(request: Uint8Array): Promise<ExportTraceServiceResponse> {
    const limits = { timeoutMs: this.timeoutMs, startedAtMs: performance.now(), responseBytesMax };
    const connection = await this.#connect();
    try {
      return await callUnary(connection, TraceService.method.export, request, limits);
    } catch (error) {
      // The next call resolves the name again, and may find a collector that works.
      connection.close();
      throw error;
    }
  }

  close(): void {
    this.#isClosed = true;
    this.#connection?.close();
  }

  async #connect(): Promise<Connection> {
    if (this.#connection?.isUsable === true) return this.#connection;
    this.#connection?.close();
    let problem = "";
    const options = { names, dialTimeoutMs: this.timeoutMs, otherProtocolError };
    const dialed = await dial([this.url], options, (_url, cause) => (problem = cause));
    if (dialed === undefined) throw unavailable(`cannot connect: ${problem}`);
    if (this.#isClosed) dialed.connection.close();
    return (this.#connection = dialed.connection);
  }
}
