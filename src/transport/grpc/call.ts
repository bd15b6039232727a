/** What unary and streaming gRPC calls have in common: encoding, the limits of their connection and the final status. */
import type { Duplex } from "node:stream";
import { type DescMessage, fromBinary, type MessageShape } from "@bufbuild/protobuf";
import { InvariantError } from "../../base/assert";
import { GrpcCode, messageOf, refuse, StoreError } from "../../base/errors";
import type { Answer, TracedRpc, TraceHeaders } from "../../api/call";
import { RpcCall, unexpectedError } from "../../api/rpc-call";
import { EncodedMessage } from "../../proto/encoded-message";
import type { Http2Session } from "../http2/session";
import type { HeaderList, Http2Stream, StreamReceiver } from "../http2/stream";
import { localAddress } from "../remote-address";
import type { BoundMethod } from "../../api/methods";
import type { CallHead } from "./call-head";
import type { ServerCore } from "./core";
import { type FrameReader, prefixBytes } from "./frames";
import { decodeUsual } from "../../proto/codec/decode";
import { Encoder } from "../../proto/codec/encode";
import { encodeGrpcMessage } from "./metadata";
import { wireProblem } from "./wire-check";
import { loneRangeBytesMax } from "../../base/limits";
import { KV } from "../../proto/gen/etcd/rpc_pb";

const ignoreUnknownFields = { readUnknownFields: false } as const;
const encoder = new Encoder();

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
    throw new StoreError(GrpcCode.internal, `grpc: ${what}: ${messageOf(error)}`);
  }
}

/** What a call needs from its connection. */
export interface CallConnection {
  readonly core: ServerCore;
  readonly session: Http2Session;
  readonly socket: Duplex;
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

export abstract class GrpcCall extends RpcCall<ServerCore> implements StreamReceiver {
  protected reader: FrameReader | undefined;
  /** The unsent bytes of the response when `giveUpUnread` last ran. */
  #unreadBefore = 0;

  constructor(
    readonly connection: CallConnection,
    readonly stream: Http2Stream,
    bound: BoundMethod,
    readonly head: CallHead,
  ) {
    super(connection.core, bound, connection.session.chunkAtMs);
  }

  protected get client(): CallHead {
    return this.head;
  }

  get confirm(): string | undefined {
    return this.head.confirm;
  }

  get remote(): string {
    return this.connection.remote;
  }

  get local(): TracedRpc["local"] {
    return localAddress(this.connection.socket);
  }

  get traceHeaders(): TraceHeaders {
    return this.head;
  }

  get userAgent(): string | undefined {
    return this.connection.userAgent;
  }

  /** Counts the call as active and starts its deadline. */
  open(): void {
    this.connection.activeCalls++;
    this.core.observer.started?.(this.row, this);
    const { timeoutMs } = this.head;
    if (timeoutMs !== undefined) this.startDeadline(timeoutMs);
  }

  /**
   * Called periodically. Ends the call if the client has read none of the queued response since the previous check.
   * Streaming calls that are still running are exempt.
   */
  giveUpUnread(): void {
    const { queuedBytes, missingBytes } = this.stream;
    const unreadBytes = queuedBytes + missingBytes;
    const isStuck = queuedBytes > 0 && unreadBytes === this.#unreadBefore;
    this.#unreadBefore = unreadBytes;
    if (!isStuck || (!this.over && this.row.kind !== "unary")) return;
    this.fail(
      new StoreError(GrpcCode.unavailable, "keelson: the client did not read the response in time", false),
    );
    this.stream.finishNow();
  }

  abstract onData(bytes: Uint8Array, start: number, end: number): void;
  abstract onEnd(): void;
  onDrain(): void {}

  /** Called when the whole response has been sent. Records status OK, unless the call has already failed. */
  onFinished(): void {
    this.close(GrpcCode.ok);
  }

  /**
   * Throws if admission control refuses the call, or if the client has left too many response bytes unread. etcd has no
   * limit on unread bytes.
   */
  protected override admit(serializable: boolean): void {
    const { queuedBytes } = this.connection.session;
    if (
      queuedBytes > 0 &&
      !this.isEssential &&
      (queuedBytes > this.core.settings.connectionAnswerBytesMax || !this.mayBuffer(0))
    )
      throw refuse("overloaded");
    super.admit(serializable);
  }

  /** Whether a message of this size would wait in memory for the client. */
  protected wouldQueue(bytes: number): boolean {
    return !this.connection.session.maySend(this.stream, prefixBytes + bytes);
  }

  /** Sends a message. Returns false if it was queued. It then counts as unread until the stream's queue is freed. */
  protected sendMessage({ chunks, bytes }: Encoded, flag = 0): boolean {
    if (this.stream.send(chunks, bytes, flag)) return true;
    this.stream.whenQueueIsFreed(this.holdResponse(bytes));
    return false;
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
    const release = this.holdResponse(bytes);
    try {
      // The limits of all other responses leave space for the copy.
      const memoryBytesMax = this.method === KV.method.range ? loneRangeBytesMax : Infinity;
      const compressed = await this.core.gzip.compress(chunks, bytes, this, memoryBytesMax);
      return { chunks: compressed, bytes: compressed.reduce((sum, { length }) => sum + length, 0) };
    } finally {
      session.queuedBytes -= bytes;
      release();
    }
  }

  /** Also counts the bytes against the limit of the connection. */
  protected override hold(bytes: number): void {
    const more = bytes - this.heldBytes;
    this.connection.bufferedBytes += more;
    super.hold(bytes);
    if (more > 0 && this.connection.bufferedBytes > this.core.settings.connectionBufferedBytesMax)
      throw refuse("overloaded");
  }

  /** Ends the call after its handler threw `error`. An InvariantError is fatal even if the call has already ended. */
  protected failWith(error: unknown): void {
    if (error instanceof StoreError) {
      this.auditDenial(error);
      this.fail(error);
      return;
    }
    if (error instanceof InvariantError) {
      // After a broken invariant the member's state cannot be trusted, so the client gets no response.
      this.close(GrpcCode.internal);
      this.core.settings.onFatal(error);
      return;
    }
    const text = messageOf(error);
    this.core.settings.log("error", "a handler failed", { method: this.row.path, error: text });
    this.fail(unexpectedError(error, this.row));
  }

  protected fail(status: StoreError): void {
    if (!this.close(status.code, status)) return;
    endWithStatus(this.stream, this.head.contentType, status);
    this.connection.wrote();
  }

  protected release(endedAtMs: number): void {
    this.connection.callClosed(endedAtMs);
    this.reader = undefined;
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
