/**
 * The grpc_server_* metrics. Each is one typed array, indexed by the method's position in the method table.
 */
import { GrpcCode, grpcCodeNames } from "../base/errors";
import type { GrpcObserver, HandledCall } from "../api/observer";
import type { Method } from "../api/methods";
import type { Catalogue } from "./catalogue";
import { Counter, type Histogram, type Labelled, sortedLabels } from "./instruments";
import { RequestDurations } from "./request-durations";

/** The default buckets of the Go middleware (prometheus.DefBuckets), in seconds. */
const handlingBounds = Float64Array.of(0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1, 2.5, 5, 10);

/**
 * Limit on distinct `client-api-version` label values, because clients can send any text. Values beyond the limit are
 * counted as "unknown", like calls without a version.
 */
const clientVersionsMax = 64;

/** Counts the calls of every API that uses the method table. Pass this object to each API as its observer. */
export class GrpcMetrics implements Required<GrpcObserver> {
  /** `etcd_network_client_grpc_received_bytes_total`: payload bytes from clients. */
  readonly receivedBytes: Counter;
  /** `etcd_network_client_grpc_sent_bytes_total`: payload bytes to clients. */
  readonly sentBytes: Counter;

  readonly #index = new Map<Method, number>();
  readonly #started: Float64Array;
  readonly #handled: Float64Array;
  readonly #received: Float64Array;
  readonly #sent: Float64Array;
  readonly #handling: readonly Histogram[] | undefined;
  readonly #durations: RequestDurations;
  readonly #clientRequests: Labelled<Counter>;
  readonly #clientVersions = {
    unary: new Map<string, Counter>(),
    stream: new Map<string, Counter>(),
  };
  readonly #streamFailures: Labelled<Counter>;

  /** `extensive` is etcd's --metrics=extensive: it adds the latency histogram. */
  constructor(catalogue: Catalogue, methods: readonly Method[], extensive: boolean) {
    methods.forEach((method, index) => this.#index.set(method, index));
    this.#durations = new RequestDurations(catalogue, methods);
    this.#started = new Float64Array(methods.length);
    this.#handled = new Float64Array(methods.length * grpcCodeNames.length);
    this.#received = new Float64Array(methods.length);
    this.#sent = new Float64Array(methods.length);

    const labels = methods.map((method) => sortedLabels(Object.entries(method.labels)));
    const labelNames = Object.keys(labels[0]!);
    const perMethod = (name: string, help: string, values: Float64Array): void =>
      catalogue.series({ name, type: "counter", help, labelNames }, () =>
        labels.map((ofMethod, index) => ({ labels: ofMethod, value: values[index]! })),
      );
    perMethod("grpc_server_started_total", "Total number of RPCs started.", this.#started);
    catalogue.series(
      {
        name: "grpc_server_handled_total",
        type: "counter",
        help: "Total number of RPCs completed, by status code.",
        labelNames: ["grpc_code", ...labelNames],
      },
      () =>
        labels.flatMap((ofMethod, index) =>
          grpcCodeNames.map((code, number) => ({
            labels: { grpc_code: code, ...ofMethod },
            value: this.#handled[index * grpcCodeNames.length + number]!,
          })),
        ),
    );
    perMethod(
      "grpc_server_msg_received_total",
      "Total number of messages received from clients.",
      this.#received,
    );
    perMethod("grpc_server_msg_sent_total", "Total number of messages sent to clients.", this.#sent);
    if (extensive) {
      const handling = catalogue.histograms(
        "grpc_server_handling_seconds",
        "Latency of RPCs, from the start of the call to its status.",
        handlingBounds,
        ...labelNames,
      );
      this.#handling = labels.map((ofMethod) => handling.of(...Object.values(ofMethod)));
    }
    this.receivedBytes = catalogue.counter(
      "etcd_network_client_grpc_received_bytes_total",
      "Total bytes received from gRPC clients.",
    );
    this.sentBytes = catalogue.counter(
      "etcd_network_client_grpc_sent_bytes_total",
      "Total bytes sent to gRPC clients.",
    );
    this.#clientRequests = catalogue.counters(
      "etcd_server_client_requests_total",
      "Total number of client requests, by type and client API version.",
      "type",
      "client_api_version",
    );
    this.#streamFailures = catalogue.counters(
      "etcd_network_server_stream_failures_total",
      "Total number of streams that failed while sending or receiving.",
      "Type",
      "API",
    );
    for (const direction of ["receive", "send"]) {
      for (const api of ["watch", "lease-keepalive"]) this.#streamFailures.of(direction, api);
    }
  }

  started(method: Method): void {
    this.#started[this.#index.get(method)!]! += 1;
  }

  handled(method: Method, code: GrpcCode, durationMs: number, unary?: HandledCall): void {
    const index = this.#index.get(method)!;
    this.#handled[index * grpcCodeNames.length + code]! += 1;
    this.#durations.observe(index, unary?.request, code === GrpcCode.ok, durationMs);
    if (this.#handling !== undefined) this.#handling[index]!.observe(durationMs / 1000);
  }

  received(method: Method, bytes: number): void {
    this.#received[this.#index.get(method)!]! += 1;
    this.receivedBytes.value += bytes;
  }

  sent(method: Method, bytes: number): void {
    this.#sent[this.#index.get(method)!]! += 1;
    this.sentBytes.value += bytes;
  }

  clientRequest(type: "unary" | "stream", clientApiVersion = "unknown"): void {
    const known = this.#clientVersions[type];
    let counter = known.get(clientApiVersion);
    if (counter === undefined) {
      if (known.size >= clientVersionsMax) {
        counter = this.#clientRequests.of(type, "unknown");
      } else {
        counter = this.#clientRequests.of(type, clientApiVersion);
        known.set(clientApiVersion, counter);
      }
    }
    counter.value += 1;
  }

  streamFailed(method: Method, direction: "receive" | "send"): void {
    const api =
      method.desc.localName === "leaseKeepAlive"
        ? "lease-keepalive"
        : method.labels.grpc_service === "etcdserverpb.Watch"
          ? "watch"
          : undefined;
    if (api !== undefined) this.#streamFailures.of(direction, api).inc();
  }
}
