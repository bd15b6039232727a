/** Follows the requests of all APIs, and passes the sampled ones to the exporter when they end. */
import type { Message } from "@bufbuild/protobuf";
import type { TracedCall, TracedRpc } from "../api/call";
import type { Method } from "../api/methods";
import type { GrpcObserver, HandledCall, HttpTracer } from "../api/observer";
import { GrpcCode, type StoreError } from "../base/errors";
import type { Clock } from "../base/ports";
import { type SampledMessage, Trace } from "../base/trace";
import { Election } from "../proto/gen/etcd/election_pb";
import { Lease, Watch } from "../proto/gen/etcd/rpc_pb";
import { Health } from "../proto/gen/grpc/health_pb";
import { describeHttp, describeOperation, describeRpc } from "./descriptions";
import type { Exporter, SpanCounts } from "./exporter";
import type { Sampling } from "./sampling";
import { type EndedRequest, spansOf } from "./spans";
import { WallTime } from "./wall-time";

export interface TracerParts {
  readonly sampling: Sampling;
  readonly exporter: Pick<Exporter, "add" | "stop">;
  readonly counts: SpanCounts;
  readonly clock: Pick<Clock, "monotonicMs" | "wallMs">;
  readonly isStranger: (call: TracedCall) => boolean;
}

/** Streams that stay open for as long as their client runs, and whose services report each request in them. */
const streamsOfRequests: ReadonlySet<Method["desc"]> = new Set([
  Watch.method.watch,
  Lease.method.leaseKeepAlive,
]);
/** Streams that stay open as long, but have a single request. Their span ends when that has arrived. */
const subscriptions: ReadonlySet<Method["desc"]> = new Set([Election.method.observe, Health.method.watch]);

/** The functions that end the sampled requests in progress on a stream. Those end with the stream at the latest. */
type Unfinished = Set<(code: GrpcCode, error: StoreError | undefined) => void>;

type Described = Pick<EndedRequest, "server"> & Partial<Pick<EndedRequest, "operation" | "loginMs">>;

export class Tracer {
  readonly #wallTime: WallTime;
  readonly #unfinished = new WeakMap<TracedRpc, Unfinished>();

  constructor(private readonly parts: TracerParts) {
    this.#wallTime = new WallTime(parts.clock);
  }

  readonly http: HttpTracer = {
    started: (trace, headers) => void (trace.sample = this.parts.sampling.decide(headers)),
    answered: (request, { method, route, status, loginMs }) =>
      this.#export(request, request.trace, {
        server: describeHttp(method, route, status, request.trace.keys),
        loginMs,
      }),
  };

  /** Returns an observer that traces the calls of gRPC and the gateway, and passes all events on to `next`. */
  observing(next: GrpcObserver): GrpcObserver {
    return {
      ...next,
      started: (method, call) => {
        next.started?.(method, call);
        if (call !== undefined) this.#started(method, call);
      },
      received: (method, bytes, stream) => {
        next.received?.(method, bytes, stream);
        if (stream !== undefined && subscriptions.has(method.desc)) this.#subscribed(method, stream);
      },
      handled: (method, code, durationMs, unary, call, error) => {
        next.handled?.(method, code, durationMs, unary, call, error);
        if (call !== undefined) this.#handled(method, call, code, unary, error);
      },
    };
  }

  stop(): Promise<void> {
    return this.parts.exporter.stop();
  }

  #started(method: Method, call: TracedRpc): void {
    call.trace.sample = this.parts.sampling.decide(call.traceHeaders);
    if (!streamsOfRequests.has(method.desc)) return;
    const unfinished: Unfinished = new Set();
    this.#unfinished.set(call, unfinished);
    call.trace.sampleMessage = (request) => {
      // From now on the stream has no span of its own.
      call.trace.sample = undefined;
      return this.#sampleMessage(method, call, request, unfinished);
    };
  }

  #sampleMessage(
    method: Method,
    call: TracedRpc,
    request: Message,
    unfinished: Unfinished,
  ): SampledMessage | undefined {
    const sample = this.parts.sampling.decide(call.traceHeaders);
    if (sample === undefined) return undefined;
    const trace = new Trace(this.parts.clock.monotonicMs());
    trace.sample = sample;
    const end = (code: GrpcCode, error: StoreError | undefined): void => {
      if (unfinished.delete(end))
        this.#export(call, trace, {
          server: describeRpc(method, call, code, error),
          operation: describeOperation(method, request),
        });
    };
    unfinished.add(end);
    return { trace, end: (error) => end(error?.code ?? GrpcCode.ok, error) };
  }

  #subscribed(method: Method, call: TracedRpc): void {
    this.#export(call, call.trace, { server: describeRpc(method, call) });
    call.trace.sample = undefined;
  }

  #handled(
    method: Method,
    call: TracedRpc,
    code: GrpcCode,
    unary: HandledCall | undefined,
    error: StoreError | undefined,
  ): void {
    const { trace } = call;
    if (streamsOfRequests.has(method.desc)) {
      for (const end of this.#unfinished.get(call) ?? []) end(code, error);
      // A stream without requests is of interest only if the member has refused it.
      if (code === GrpcCode.ok || code === GrpcCode.canceled) return;
    }
    if (trace.sample === undefined) return;
    const request = unary?.request ?? call.onlyRequest;
    const isIncomplete = unary !== undefined && request === undefined;
    if (isIncomplete) trace.enter("receive");
    const operation = request && describeOperation(method, request, unary?.answer);
    this.#export(call, trace, { server: describeRpc(method, call, code, error), operation });
  }

  #export(call: TracedCall, trace: Trace, { server, operation, loginMs = 0 }: Described): void {
    const { sampling, exporter, counts, clock, isStranger } = this.parts;
    const { sample } = trace;
    if (sample === undefined) return;
    const nowMs = clock.monotonicMs();
    const arrivedAtMs = trace.startedAtMs - loginMs;
    const times = {
      startedAtMs: arrivedAtMs + this.#wallTime.offsetMs(),
      durationMs: nowMs - arrivedAtMs,
      loginMs,
    };
    const spans = spansOf({ sample, trace, ...times, server, operation });
    if (sampling.admits(sample, isStranger(call), nowMs)) exporter.add(spans);
    else counts.dropped("rate_limit", spans.length);
  }
}
