/** Receives OTLP over gRPC in the test's process. `otel-collector.ts` has the real collector, which is slow to build. */
import { once } from "node:events";
import { createServer, type ServerHttp2Session } from "node:http2";
import type { AddressInfo } from "node:net";
import { fromBinary } from "@bufbuild/protobuf";
import { BinaryWriter, WireType } from "@bufbuild/protobuf/wire";
import {
  type Attribute,
  ExportTraceServiceRequestSchema,
  type Span,
} from "../../src/proto/gen/opentelemetry/trace_pb";
import { frame } from "./grpc-client";
import { until } from "./until";

type Attributes = Record<string, string | boolean | bigint | undefined>;

/** A span with its IDs in hex, and its attributes by name. */
export interface ReceivedSpan extends Omit<Span, "traceId" | "spanId" | "parentSpanId" | "attributes"> {
  readonly traceId: string;
  readonly spanId: string;
  readonly parentSpanId: string;
  readonly attributes: Attributes;
  readonly resource: Attributes;
}

const byName = (attributes: readonly Attribute[] = []): Attributes =>
  Object.fromEntries(attributes.map(({ key, value }) => [key, value?.value.value]));

/** Decodes an `ExportTraceServiceRequest`. */
export function spansIn(request: Uint8Array): ReceivedSpan[] {
  return fromBinary(ExportTraceServiceRequestSchema, request).resourceSpans.flatMap(
    ({ resource, scopeSpans }) =>
      scopeSpans
        .flatMap(({ spans }) => spans)
        .map((span) => ({
          ...span,
          traceId: span.traceId.toHex(),
          spanId: span.spanId.toHex(),
          parentSpanId: span.parentSpanId.toHex(),
          attributes: byName(span.attributes),
          resource: byName(resource?.attributes),
        })),
  );
}

/** The trailer grpc-status-details-bin with a `RetryInfo`. It is encoded without our schema, so that it tests that too. */
export function retryInfoTrailer(seconds: number): string {
  const field = (number: number, bytes: Uint8Array): Uint8Array =>
    new BinaryWriter().tag(number, WireType.LengthDelimited).bytes(bytes).finish();
  const duration = new BinaryWriter().tag(1, WireType.Varint).int64(seconds).finish();
  const type = field(1, Buffer.from("type.googleapis.com/google.rpc.RetryInfo"));
  return field(3, Buffer.concat([type, field(2, field(1, duration))])).toBase64({ omitPadding: true });
}

let traces = 0;
export const callerSpanId = "00f067aa0ba902b7";

/** A caller's trace context with a new trace ID. */
export function newTraceContext(isSampled = true): { traceId: string; traceparent: string } {
  const traceId = (++traces).toString(16).padStart(32, "0");
  return { traceId, traceparent: `00-${traceId}-${callerSpanId}-0${Number(isSampled)}` };
}

export class TraceReceiver {
  readonly spans: ReceivedSpan[] = [];
  /** The bodies of all requests, also of those that were not answered properly. */
  readonly requests: Buffer[] = [];
  behavior: "working" | "hanging" | "garbage" | "not found" | "throttling" = "working";
  readonly #server = createServer();
  readonly #sessions = new Set<ServerHttp2Session>();

  private constructor() {
    this.#server.on("session", (session) => {
      this.#sessions.add(session);
      session.on("error", () => {}).on("close", () => this.#sessions.delete(session));
    });
    this.#server.on("request", (request, response) => {
      const chunks: Buffer[] = [];
      request.on("error", () => {}).on("data", (chunk: Buffer) => chunks.push(chunk));
      request.on("end", () => {
        const body = Buffer.concat(chunks).subarray(5);
        const isExport = request.url === "/opentelemetry.proto.collector.trace.v1.TraceService/Export";
        this.requests.push(body);
        if (this.behavior === "hanging") return;
        if (this.behavior === "not found" || !isExport) return void response.writeHead(404).end("not found");
        if (this.behavior === "throttling") {
          const status = { "grpc-status": "8", "grpc-status-details-bin": retryInfoTrailer(2) };
          const headers = { ":status": 200, "content-type": "application/grpc", ...status };
          return request.stream.respond(headers, { endStream: true });
        }
        if (this.behavior === "working") this.spans.push(...spansIn(body));
        response.writeHead(200, { "content-type": "application/grpc" });
        response.addTrailers({ "grpc-status": "0" });
        response.end(frame(Buffer.from(this.behavior === "garbage" ? "\x0a\xff" : "", "latin1")));
      });
    });
  }

  /** Listens on a port of 127.0.0.1, or on a Unix socket. */
  static async start(place: number | string = 0): Promise<TraceReceiver> {
    const receiver = new TraceReceiver();
    const options = typeof place === "string" ? { path: place } : { port: place, host: "127.0.0.1" };
    await once(receiver.#server.listen(options), "listening");
    return receiver;
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  /** The flags with which etcd or Keelson exports to this receiver. */
  get flags(): string[] {
    return ["--enable-distributed-tracing", `--distributed-tracing-address=127.0.0.1:${this.port}`];
  }

  of(traceId: string): ReceivedSpan[] {
    return this.spans.filter((span) => span.traceId === traceId);
  }

  /** Waits for a trace's first spans. Keelson sends those of one request together. */
  async trace(traceId: string): Promise<ReceivedSpan[]> {
    await until(`trace ${traceId} has arrived`, () => this.of(traceId).length > 0);
    return this.of(traceId);
  }

  [Symbol.dispose](): void {
    this.#server.close();
    for (const session of this.#sessions) session.destroy();
  }
}
