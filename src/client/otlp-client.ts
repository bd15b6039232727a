/** A client of OpenTelemetry collectors: OTLP over gRPC. It keeps one connection, and makes one call at a time. */
import { type ExportTraceServiceResponse, TraceService } from "../proto/gen/opentelemetry/trace_pb";
import { dial } from "./dial";
import type { Connection } from "./grpc-connection";
import { names } from "./names";
import { callUnary, unavailable } from "./unary-call";

const responseBytesMax = 64 * 1024;
const otherProtocolError =
  "the endpoint requires TLS or is not a gRPC server; use the port of a plaintext OTLP/gRPC receiver, usually 4317";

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
