/** What unary and streaming calls have in common: metadata, deadline, limits and the final status. */
import type { DescMessage, DescMethod, MessageShape } from "@bufbuild/protobuf";
import { fromBinary } from "@bufbuild/protobuf";
import { InvariantError } from "../../base/assert";
import { GrpcCode, messageOf, refuse, StoreError } from "../../base/errors";
import type { Answer, Call } from "../../api/call";
import type { Caller } from "../../api/caller";
import { Cancelable } from "../../api/cancelable";
import { EncodedMessage } from "../../proto/encoded-message";
import type { Http2Session } from "../http2/session";
import type { HeaderList, Http2Stream, StreamReceiver } from "../http2/stream";
import type { BoundMethod, Method } from "../../api/methods";
import type { CallHead } from "./call-head";
import type { ServerCore } from "./core";
import type { HandledCall } from "../../api/observer";
import type { FrameReader } from "./frames";
import { decodeUsual } from "../../proto/codec/decode";
import { Encoder } from "../../proto/codec/encode";
import { encodeGrpcMessage } from "./metadata";
import { wireProblem } from "./wire-check";
import { isDenial } from "../../api/audit";
import { Trace } from "../../base/trace";

const ignoreUnknownFields = { readUnknownFields: false } as const;
const encoder = new Encoder();

export function deadlineExceeded(): StoreError {
  return new StoreError(GrpcCode.deadlineExceeded, "context deadline exceeded", false);
}

/** An encoded answer in chunks, and its total length. */
export interface Encoded {
  readonly chunks: readonly Uint8Array[];
  readonly bytes: number;
}

export function encodeAnswer(schema: DescMessage, answer: Answer<DescMessage>): Encoded {
  if (answer instanceof EncodedMessage) {
    let bytes = 0;
    for (const chunk of answer.chunks) bytes += chunk.length;
    return { chunks: answer.chunks, bytes };
  }
  const bytes = encoder.encode(schema, answer);
  return { chunks: [bytes], bytes: bytes.length };
}

/** Decodes a request. If the message is invalid, throws a StoreError with the gRPC status to send. */
export function decodeRequest(
  schema: DescMessage,
  bytes: Uint8Array,
  what: string,
): MessageShape<DescMessage> {
  const usual = decodeUsual(schema, bytes);
  if (usual !== undefined) return usual;
  const problem = wireProblem(schema, bytes);
  if (problem !== undefined) throw new StoreError(GrpcCode.internal, `grpc: ${what}: ${problem}`);
  try {
    return fromBinary(schema, bytes, ignoreUnknownFields);
  } catch (error) {
    // `wireProblem` has checked the structure, so this error can only be a string with invalid UTF-8.
    const reason = messageOf(error);
    throw new StoreError(GrpcCode.internal, `grpc: ${what}: ${reason}`);
  }
}

/** What a call needs from its connection. */
export interface CallConnection {
  readonly core: ServerCore;
  readonly session: Http2Session;
  readonly remote: string;
  readonly userAgent: string | undefined;
  activeCalls: number;
  /** Bytes of received requests that are incomplete or not handled yet. */
  bufferedBytes: number;
  /** Called after headers, data or trailers were written. */
  wrote(): void;
  /** Called when a call has ended. `atMs` is a `performance.now()` timestamp. */
  callClosed(atMs: number): void;
}

export abstract class GrpcCall extends Cancelable implements Call, StreamReceiver {
  deadlineAtMs: number | undefined;
  protected readonly core: ServerCore;
  readonly trace: Trace;
  /** Set once the status of the call is decided. Nothing is sent after that. */
  protected over = false;
  protected reader: FrameReader | undefined;
  /**
   * The time at which the response was queued for a slow client. Metrics use it as the end of the call, so that waiting
   * for the client does not count as server latency.
   */
  protected answeredAtMs: number | undefined;
  #deadlineTicket = 0;
  #caller: Caller | undefined;
  #accounted = 0;
  /** `queuedBytes` of the stream when `giveUpUnread` last ran. */
  #unreadBefore = 0;

  constructor(
    readonly connection: CallConnection,
    readonly stream: Http2Stream,
    readonly bound: BoundMethod,
    readonly head: CallHead,
  ) {
    super();
    this.core = connection.core;
    this.trace = new Trace(connection.session.chunkAtMs);
  }

  get method(): DescMethod {
    return this.bound.method.desc;
  }

  get row(): Method {
    return this.bound.method;
  }

  get confirm(): string | undefined {
    return this.head.confirm;
  }

  get remote(): string {
    return this.connection.remote;
  }

  get userAgent(): string | undefined {
    return this.connection.userAgent;
  }

  /** Details for metrics and logs. Only unary calls have them. */
  protected get handled(): HandledCall | undefined {
    return undefined;
  }

  /** The authenticated caller. Not cached for streams, because a token may expire while the stream is open. */
  get caller(): Caller {
    const { admission } = this.core.settings;
    if (!admission.callers.enabled || this.bound.kind === "stream") return admission.callerOf(this.head);
    this.#caller ??= admission.callerOf(this.head);
    return this.#caller;
  }

  /** Counts the call as active and starts its deadline. */
  open(): void {
    this.connection.activeCalls++;
    this.core.settings.observer.started?.(this.row);
    const { timeoutMs } = this.head;
    if (timeoutMs !== undefined) {
      this.deadlineAtMs = this.trace.startedAtMs + timeoutMs;
      this.#deadlineTicket = this.core.deadlines.arm(this, this.deadlineAtMs);
    }
  }

  /** Called when the deadline has passed. */
  expire(): void {
    this.cancelWith(deadlineExceeded());
  }

  /** Called when the client has reset the stream or the connection is closed. */
  abandon(): void {
    if (this.over) return;
    this.close(GrpcCode.canceled);
    this.cancel();
  }

  /** Ends the call from the server's side. Both the client and the handler are notified. */
  cancelWith(status: StoreError): void {
    if (this.over) return;
    this.fail(status);
    this.cancel();
  }

  /**
   * Called periodically. Ends the call if the client has read none of the queued response since the previous check.
   * Streaming calls that are still running are exempt.
   */
  giveUpUnread(): void {
    const { queuedBytes } = this.stream;
    const isStuck = queuedBytes > 0 && queuedBytes === this.#unreadBefore;
    this.#unreadBefore = queuedBytes;
    if (!isStuck || (!this.over && this.row.kind !== "unary")) return;
    this.fail(
      new StoreError(GrpcCode.unavailable, "keelson: the answer was left unread for too long", false),
    );
    this.stream.finishNow();
  }

  abstract onData(bytes: Uint8Array, start: number, end: number): void;
  abstract onEnd(): void;
  onDrain(): void {}

  /** Called when the whole response has been sent. Records status OK, unless the call has already failed. */
  onFinished(): void {
    if (!this.over) this.close(GrpcCode.ok);
  }

  /**
   * Throws if admission control refuses the call, or if the client has left too many response bytes unread on this
   * connection. etcd has no limit on unread bytes.
   */
  protected admit(serializable: boolean): void {
    const { admission, connectionAnswerBytesMax } = this.core.settings;
    if (this.connection.session.queuedBytes > connectionAnswerBytesMax) throw refuse("overloaded");
    admission.admitRpc(this.bound, this.caller, this.head, serializable);
    if (this.head.hasLeader && this.bound.kind === "stream") this.core.leaderWatch.add(this);
  }

  /**
   * `answerBytesMax` limits the total size of all responses that clients have not read yet. Throws if a response
   * of size `bytes` would exceed that limit. If no other response is unread, any size is allowed.
   */
  refuseBesideUnread(bytes: number): void {
    const unread = this.core.unreadAnswerBytes();
    if (unread > 0 && unread + bytes > this.core.settings.answerBytesMax) throw refuse("overloaded");
  }

  /** Sends the headers of the answer. */
  protected respond(): void {
    const { contentType, compressesAnswers } = this.head;
    if (compressesAnswers) {
      this.stream.respondWith([
        [":status", "200"],
        ["content-type", contentType],
        ["grpc-encoding", "gzip"],
      ]);
    } else this.stream.respond(contentType);
  }

  /** Compresses a response message. During compression, its bytes count towards the limits on unread responses. */
  protected async compress({ chunks, bytes }: Encoded): Promise<Encoded> {
    const { session } = this.connection;
    session.queuedBytes += bytes;
    try {
      const compressed = await this.core.gzip.compress(chunks, bytes, this);
      return { chunks: compressed, bytes: compressed.reduce((sum, { length }) => sum + length, 0) };
    } finally {
      session.queuedBytes -= bytes;
    }
  }

  /** Sets how many bytes of requests this call has in memory. Throws when that exceeds a limit. */
  protected hold(bytes: number): void {
    const more = bytes - this.#accounted;
    this.#accounted = bytes;
    this.connection.bufferedBytes += more;
    this.core.bufferedBytes += more;
    if (more <= 0) return;
    const { connectionBufferedBytesMax, bufferedBytesMax } = this.core.settings;
    if (
      this.connection.bufferedBytes > connectionBufferedBytesMax ||
      this.core.bufferedBytes > bufferedBytesMax
    ) {
      throw refuse("overloaded");
    }
  }

  /** Ends the call after its handler threw `error`. An InvariantError is fatal even if the call has already ended. */
  protected failWith(error: unknown): void {
    if (error instanceof StoreError) {
      const { member } = this.core.settings.admission;
      if (isDenial(error)) member.denied?.(this.row, this, error, this.handled?.request);
      this.fail(error);
      return;
    }
    if (error instanceof InvariantError) {
      // After a broken invariant the member's state cannot be trusted, so the client gets no response.
      if (!this.over) this.close(GrpcCode.internal);
      this.core.settings.onFatal(error);
      return;
    }
    const text = messageOf(error);
    this.core.settings.log("error", "a handler failed", { method: this.row.path, error: text });
    this.fail(new StoreError(GrpcCode.unknown, text, false));
  }

  /** Ends the call with an error status. */
  protected fail(status: StoreError): void {
    if (this.over) return;
    this.close(status.code, status);
    endWithStatus(this.stream, this.head.contentType, status);
    this.connection.wrote();
  }

  /** Removes the call from all counters and reports its status to the observer. */
  protected close(code: GrpcCode, error?: StoreError): void {
    this.over = true;
    if (this.head.hasLeader) this.core.leaderWatch.delete(this);
    const endedAtMs = this.answeredAtMs ?? performance.now();
    this.connection.callClosed(endedAtMs);
    if (this.#deadlineTicket !== 0) this.core.deadlines.disarm(this, this.#deadlineTicket);
    if (this.#accounted !== 0) this.hold(0);
    this.reader = undefined;
    this.core.settings.observer.handled?.(
      this.row,
      code,
      endedAtMs - this.trace.startedAtMs,
      this.handled,
      this,
      error,
    );
  }

  protected override listenerFailed(error: unknown): void {
    if (error instanceof InvariantError) this.core.settings.onFatal(error);
    else this.core.settings.log("error", "a cancel listener failed", { error: String(error) });
  }
}

/** Ends a stream with an error status, whether or not headers were sent before. */
export function endWithStatus(
  stream: Http2Stream,
  contentType: string,
  status: StoreError,
  httpStatus = 200,
  more: HeaderList = [],
): void {
  const trailers: [name: string, value: string][] = [["grpc-status", String(status.code)]];
  if (status.message !== "") trailers.push(["grpc-message", encodeGrpcMessage(status.message)]);
  if (stream.headersSent) stream.finish(trailers);
  else stream.refuse([[":status", String(httpStatus)], ["content-type", contentType], ...more, ...trailers]);
}
