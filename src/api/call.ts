/**
 * The interface between the APIs and the services. A service method gets the request and a `Call`, which says
 * who the caller is and whether the request was canceled. Nothing here depends on HTTP.
 */
import { type DescMessage, fromBinary, type Message, type MessageShape } from "@bufbuild/protobuf";
import { concatBytes } from "../base/bytes";
import type { Idempotency } from "../base/domain/idempotency";
import { EncodedMessage } from "../proto/encoded-message";
import type { Trace } from "../base/trace";
import type { Caller } from "./caller";
import type { Reservation } from "./memory-budget";

/** The response of a service: a message, or one that is already encoded. */
export type Answer<Output extends DescMessage> = MessageShape<Output> | EncodedMessage;

/** Returns the message of an answer, and decodes it if needed. */
export function decodeAnswer<Output extends DescMessage>(
  schema: Output,
  answer: Answer<Output>,
): MessageShape<Output> {
  return answer instanceof EncodedMessage ? fromBinary(schema, concatBytes(answer.chunks)) : answer;
}

/** One request, as services see it. */
export interface Call {
  readonly caller: Caller;
  /** The client's address, such as "127.0.0.1:33188"; "@" on a Unix socket. Absent for the member's own calls. */
  readonly remote?: string | undefined;
  /** The User-Agent header. */
  readonly userAgent?: string | undefined;
  /** Collects the keys and timings of the request, for statistics. Absent for the member's own calls. */
  readonly trace?: Trace | undefined;
  /** The header `keelson-confirm`: the protected prefixes in which the call may delete ranges. */
  readonly confirm?: string | undefined;
  /**
   * The idempotency key and request hash. A write that has them is applied only once, even if it is sent
   * again.
   */
  readonly idempotency?: Idempotency | undefined;
  /**
   * True once the client has canceled, the deadline has passed, the connection has closed or the server is stopping.
   */
  readonly canceled: boolean;
  /** Calls `listener` once when the call is canceled, or immediately if it already is. */
  onCancel(listener: () => void): void;
  /** On a call that stays open: cancels it as soon as its caller lacks this permission. */
  requires?(key: Uint8Array, rangeEnd: Uint8Array, access: "read" | "write"): void;
  /** Who removes what the call leaves behind, if its caller may have lost the permission for that. */
  readonly cleanupCaller?: Caller;
  /** Throws `overloaded` if the responses that clients have not read yet leave no space for a large one of `bytes`. */
  refuseBesideUnread?(bytes: number): void;
  /** The memory that a request of REST or the console has reserved. A job that the call starts takes it over. */
  readonly memory?: Reservation | undefined;
  /** Set for Range calls if the transport can send the response incrementally. */
  readonly partSender?: PartSender | undefined;
}

/**
 * Sends one response message in parts. The handler returns the last part as an `EncodedMessage`. If it throws instead,
 * the message stays shorter than announced, so no client can mistake it for a complete response.
 */
export interface PartSender {
  /**
   * Sends the message's length prefix, and reserves `memoryBytes` in the budget for unread responses until the call
   * ends. Throws `overloaded` if that budget is exhausted.
   */
  beginParts(totalBytes: number, memoryBytes: number): void;
  /** Resolves when `part` has left the send queue or the call has ended. The caller may then reuse the buffer. */
  sendPart(part: Uint8Array): Promise<void>;
}

/** The parts of a client's call that the request statistics use. */
export interface TracedCall extends Pick<Call, "caller" | "userAgent"> {
  readonly remote: string;
  readonly trace: Trace;
}

/** The W3C Trace Context headers of a request. They are untrusted, and not validated yet. */
export interface TraceHeaders {
  readonly traceparent: string | undefined;
  readonly tracestate: string | undefined;
}

/** The parts of an RPC that distributed tracing uses. They are read only while it is enabled. */
export interface TracedRpc extends TracedCall {
  readonly traceHeaders: TraceHeaders;
  /** The request of a server-streaming call, once it has arrived. */
  readonly onlyRequest?: Message | undefined;
  /** This member's end of the connection. Undefined on a Unix socket, and after the connection has closed. */
  readonly local: { readonly address: string; readonly port: number } | undefined;
}

export type UnaryHandler<Input extends DescMessage, Output extends DescMessage> = (
  request: MessageShape<Input>,
  call: Call,
) => Promise<Answer<Output>> | Answer<Output>;

/** The server's side of a stream. */
export interface ServerStream<Input extends DescMessage, Output extends DescMessage> {
  /** The client's messages in order, until it half-closes. A server-streaming method gets exactly one. */
  readonly requests: AsyncIterable<MessageShape<Input>>;
  /** True for a stream of the JSON gateway. */
  readonly isGateway?: boolean;
  /** The bytes that wait for the client, if the transport counts them. */
  readonly unsentBytes?: number;
  /** True if sending cannot continue until the client reads. Backpressure can also come from the member's own work. */
  waitsForClient?(): boolean;
  /** Whether there is memory for a message of `bytes` now. If not, wait for `drained`, and ask again. */
  hasMemoryFor?(bytes: number): boolean;
  /** Queues a message. Returns false if the client is slow: wait for `drained` before you send more. */
  send(message: Answer<Output>): boolean;
  /** Resolves when there is space in the queue again, or when the stream has ended. */
  drained(): Promise<void>;
}

/** The stream ends with status OK if the promise resolves, and with the status of the `StoreError` if it rejects. */
export type StreamHandler<Input extends DescMessage, Output extends DescMessage> = (
  stream: ServerStream<Input, Output>,
  call: Call,
) => Promise<void>;
