/** What APIs report about their calls, for metrics and logs. */
import type { DescMessage, Message } from "@bufbuild/protobuf";
import type { GrpcCode, StoreError } from "../base/errors";
import type { Trace } from "../base/trace";
import type { Answer, TracedCall, TracedRpc, TraceHeaders } from "./call";
import type { Method } from "./methods";

/** The properties of a unary call that has ended. */
export interface HandledCall {
  /** The client's address, such as "127.0.0.1:33188". */
  readonly remote: string;
  /** Undefined if the request was not received completely. */
  readonly request: Message | undefined;
  readonly requestBytes: number;
  /** Undefined if the call failed. */
  readonly answer: Answer<DescMessage> | undefined;
  readonly answerBytes: number;
}

/** A finished request to the REST API or the console. */
export interface HttpRequest extends TracedCall {
  readonly requestBytes: number;
  readonly answerBytes: number;
}

/** What the status of a failed HTTP request does not tell. */
export interface HttpFailure {
  readonly cause: StoreError | undefined;
  readonly hasCredentials: boolean;
}

/**
 * Called when an HTTP request ends. `durationMs` is undefined for streams and for requests that wait for a lock,
 * because their duration depends on clients.
 */
export type HttpObserver = (
  operation: string,
  request: HttpRequest,
  durationMs: number | undefined,
  status: number,
  failure?: HttpFailure,
) => void;

/** Distributed tracing, as the REST API uses it. */
export interface HttpTracer {
  /** Sets `trace.sample` if the request is sampled. */
  started(trace: Trace, headers: TraceHeaders): void;
  /** Exports a sampled request. */
  answered(request: TracedCall, facts: HttpSpanFacts): void;
}

export interface HttpSpanFacts {
  readonly method: string;
  /** The path template of the request's operation, if it has one. */
  readonly route: string | undefined;
  readonly status: number;
  /** How long the verification of its password or token took, before its trace began. */
  readonly loginMs: number;
}

/** An open gRPC connection. */
export interface ConnectionFacts {
  readonly remote: string;
  readonly userAgent: string | undefined;
  readonly ageMs: number;
  /** The number of calls started since the connection was opened. */
  readonly callsBegun: number;
  readonly activeCalls: number;
  /** Bytes of responses that are queued because the client has not read them yet. */
  readonly unreadBytes: number;
}

/** Receives the events of gRPC calls. These functions run for every call, so they must be fast. */
export interface GrpcObserver {
  /** A call of a known method has started. */
  started?(method: Method, call?: TracedRpc): void;
  /**
   * The call has ended with this status. `durationMs` does not include the time that the
   * client took to read the response.
   */
  handled?(
    method: Method,
    code: GrpcCode,
    durationMs: number,
    unary?: HandledCall,
    call?: TracedRpc,
    error?: StoreError,
  ): void;
  /** A complete message was received. `bytes` does not include the five-byte prefix. */
  received?(method: Method, bytes: number, stream?: TracedRpc): void;
  /** A message was passed to the connection. `bytes` does not include the five-byte prefix. */
  sent?(method: Method, bytes: number): void;
  /** For the metric `etcd_server_client_requests_total`. `clientApiVersion` is any text that the client sent. */
  clientRequest?(type: "unary" | "stream", clientApiVersion: string | undefined): void;
  /** A stream ended because reading from the client, or writing to it, failed. */
  streamFailed?(method: Method, direction: "receive" | "send"): void;
}
