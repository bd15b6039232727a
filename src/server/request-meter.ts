/**
 * Reports the requests of all APIs to the metrics, the console's latency histogram, the sampler and the log.
 */
import type { Method } from "../api/methods";
import type { TracedCall } from "../api/call";
import type { GrpcObserver, HttpObserver } from "../api/observer";
import { GrpcCode, grpcCodeNames } from "../base/errors";
import { Histogram } from "../metrics/instruments";
import { causeOfRpc, causeOfStatus, type ErrorCause, factsOf } from "../service/status/activity/error-causes";
import {
  agentName,
  hostOf,
  type MethodCounter,
  type MethodKind,
  type Sampler,
  userName,
} from "../service/status/activity/sampler";
import type { SlowCallLog } from "./slow-calls";

const kinds: Readonly<Record<string, MethodKind>> = {
  Range: "range",
  RangeStream: "range",
  getKey: "range",
  listKeys: "range",
  Put: "put",
  putKey: "put",
  Txn: "txn",
  transact: "txn",
  DeleteRange: "delete",
  deleteKey: "delete",
  deleteKeys: "delete",
};
/**
 * RPCs that wait for other clients. They are not timed, because their duration says nothing about the server.
 */
const waiting: ReadonlySet<string> = new Set(["Lock", "Campaign"]);
/** Monitoring requests are not counted, or they would dominate the statistics that they fetch. */
const uncounted: ReadonlySet<string> = new Set(["getActivity", "getOverview"]);
const noSizes = { requestBytes: 0, answerBytes: 0 };

/**
 * A histogram with buckets from 0.1 ms to 13 s. Up to 13 ms, each bound is twice the previous one. Above 13 ms the
 * steps are finer, because those latencies decide the reported cluster health. With doubling bounds, requests of 55 ms
 * would show a p99 of 100 ms.
 */
export function latencyHistogram(): Histogram {
  return new Histogram(
    Float64Array.from({ length: 68 }, (_, at) => 0.0001 * 2 ** Math.min(at, 7 + (at - 7) / 6)),
  );
}

export interface MeterParts {
  readonly sampler: Sampler;
  /**
   * Durations of requests that read or write keys, in seconds. Other requests are left out, because some of them, such
   * as Defragment, are always slow.
   */
  readonly latency: Histogram;
  readonly slowCalls: SlowCallLog;
  /** Whether authentication is on. */
  readonly needsLogin: () => boolean;
}

/** Whether the client has not logged in although authentication is on. */
export function isStranger({ needsLogin }: MeterParts, { caller }: TracedCall): boolean {
  return caller.user === "" && needsLogin();
}

function countError(parts: MeterParts, call: TracedCall, cause: ErrorCause): void {
  // A client that has not logged in must not be able to put the blame on the member, for example by flooding it.
  const isProvoked = factsOf(cause).blame === "server" && isStranger(parts, call);
  parts.sampler.outcomes.failed(isProvoked ? "other" : cause, {
    client: hostOf(call.remote),
    user: userName(call.caller.user),
    agent: agentName(call.userAgent),
  });
}

/** Whether the request has reached the store. Until then, its duration depends on how fast the client sends it. */
const hasReachedStore = ({ trace }: TracedCall): boolean => trace.keys !== undefined || trace.writes;

/** Measures gRPC and gateway calls. On a bidirectional stream, each client message counts as a request. */
export function rpcMeter(counts: Required<GrpcObserver>, parts: MeterParts): GrpcObserver {
  const { sampler, latency, slowCalls } = parts;
  const { outcomes } = sampler;
  const rows = new Map<Method, { readonly counter: MethodCounter; readonly timed: boolean }>();
  const rowOf = (method: Method) => {
    let row = rows.get(method);
    if (row === undefined) {
      const { name } = method.desc;
      row = {
        counter: sampler.counter(name, kinds[name]),
        timed: method.kind === "unary" && !waiting.has(name),
      };
      rows.set(method, row);
    }
    return row;
  };
  return {
    started: (method) => counts.started(method),
    received(method, bytes, stream) {
      counts.received(method, bytes);
      if (stream === undefined || method.kind !== "bidi_streaming") return;
      if (!isStranger(parts, stream)) outcomes.served++;
      sampler.count(
        rowOf(method).counter,
        stream,
        { requestBytes: bytes, answerBytes: 0 },
        undefined,
        undefined,
      );
    },
    sent: (method, bytes) => counts.sent(method, bytes),
    clientRequest: (type, version) => counts.clientRequest(type, version),
    streamFailed: (method, direction) => counts.streamFailed(method, direction),
    handled(method, code, durationMs, unary, call, failure) {
      counts.handled(method, code, durationMs, unary);
      if (call === undefined) return;
      const { counter, timed } = rowOf(method);
      if (code === GrpcCode.ok) {
        if (call.trace.keys !== undefined) outcomes.served++;
      } else if (timed || (code !== GrpcCode.canceled && code !== GrpcCode.deadlineExceeded)) {
        // Canceling is the normal way to end a stream or a wait, so it is not counted.
        const waitedMs = timed && hasReachedStore(call) ? durationMs : undefined;
        countError(parts, call, causeOfRpc(code, failure?.refusal, waitedMs));
      }
      if (method.kind === "bidi_streaming") return;
      if (timed && call.trace.keys !== undefined) latency.observe(durationMs / 1_000);
      const error = code === GrpcCode.ok ? undefined : grpcCodeNames[code];
      // Failed logins are delayed on purpose, so they do not count as slow requests.
      const isHeld = error !== undefined && method.desc.name === "Authenticate";
      sampler.count(counter, call, unary ?? noSizes, timed && !isHeld ? durationMs : undefined, error);
      if (unary !== undefined && !isHeld && durationMs >= slowCalls.warningMs)
        slowCalls.rpc(method, code, durationMs, unary, call.trace);
    },
  };
}

/** Measures REST requests. */
export function restMeter(parts: MeterParts): HttpObserver {
  const { sampler, latency, slowCalls } = parts;
  const counters = new Map<string, MethodCounter>();
  return (operation, request, durationMs, status, failure) => {
    let counter = counters.get(operation);
    if (counter === undefined) {
      if (uncounted.has(operation)) return;
      const name = operation.replace(/64$/, "");
      counters.set(operation, (counter = sampler.counter(`REST ${name}`, kinds[name])));
    }
    const error = errorOf(status);
    sampler.count(counter, request, request, durationMs, error);
    if (error === undefined) {
      if (request.trace.keys !== undefined) sampler.outcomes.served++;
    } else if (failure?.cause === undefined) {
      countError(parts, request, causeOfStatus(status, failure?.hasCredentials === true));
    } else {
      const { code, refusal } = failure.cause;
      countError(
        parts,
        request,
        causeOfRpc(code, refusal, hasReachedStore(request) ? durationMs : undefined),
      );
    }
    if (durationMs === undefined || request.trace.keys === undefined) return;
    latency.observe(durationMs / 1_000);
    if (durationMs >= slowCalls.warningMs) slowCalls.rest(counter.name, status, durationMs, request);
  };
}

/**
 * Measures console requests. They are left out of the latency histogram, because a page may wait for other
 * members.
 */
export function consoleMeter({ sampler }: MeterParts): HttpObserver {
  return (name, request, durationMs, status) => {
    sampler.count(sampler.counter(name), request, request, request.trace.keys && durationMs, errorOf(status));
    if (request.remote !== undefined) sampler.outcomes.rememberBrowser(hostOf(request.remote));
  };
}

/** A missing key or a failed precondition does not count as an error, just as over gRPC. */
function errorOf(status: number): string | undefined {
  return status < 400 || status === 404 || status === 412 ? undefined : `HTTP ${status}`;
}
