/**
 * One HTTP/2 stream: a request and its response. A small gRPC message is written directly to the connection's output
 * buffer, if the buffer and the flow control windows have space. Other messages are queued in the stream. The connection
 * sends them frame by frame, alternating between the streams that have queued data.
 */
import { flag, frameType, readUint32, writeUint32 } from "../../proto/http2/protocol";
import type { AnswerHeaders } from "./answer-headers";
import type { Output } from "../../proto/http2/output";

export type HeaderList = readonly (readonly [name: string, value: string])[];

/**
 * Gets the events of one stream. Nothing is called after `abandon`, or after the server has reset the stream.
 */
export interface StreamReceiver {
  /**
   * Receives a piece of the request body, in `bytes[start, end)`. The buffer is never overwritten, so the receiver may
   * keep a view of it. Such a view keeps the whole buffer in memory.
   */
  onData(bytes: Uint8Array, start: number, end: number): void;
  /** The client has ended its side. */
  onEnd(): void;
  /** Everything that waited in this stream has been sent. */
  onDrain(): void;
  /** The end of the answer has been sent. */
  onFinished(): void;
  /** The client has reset the stream, or the connection is closed. */
  abandon(): void;
}

/** What a stream needs from its connection. */
export interface StreamSession {
  readonly output: Output;
  readonly answers: AnswerHeaders;
  /** Bytes of answers that wait for flow control or for the socket, over all streams. */
  queuedBytes: number;
  /** Whether a message of this size may be written directly to the output. */
  maySend(stream: Http2Stream, bytes: number): boolean;
  /** Counts bytes of DATA that were written to the output. */
  sent(bytes: number): void;
  /** Adds the stream to the connection's queue of streams with data to send. */
  listStream(stream: Http2Stream): void;
  /** Called when the end of the stream was sent. */
  streamFinished(stream: Http2Stream): void;
  resetStream(stream: Http2Stream, code: number): void;
  /** Replenishes the stream's receive window with a WINDOW_UPDATE, if one is due. */
  giveBack(stream: Http2Stream): void;
}

const messagePrefixBytes = 5;
/** Frames are not larger than this, even if the client allows it, so that other streams get their turn. */
const frameBytesMax = 32 * 1024;
/** Sent chunks stay in the queue until this many have accumulated. Then they are removed together. */
const sentChunksMax = 1024;

export class Http2Stream {
  receiver: StreamReceiver | undefined;
  /** How many more bytes flow control allows the server to send. Can go negative if the client shrinks its window. */
  sendWindow: number;
  /** Bytes received since the last WINDOW_UPDATE was sent for this stream. */
  receivedBytes = 0;
  /** The client has ended its side. */
  remoteClosed = false;
  /** The server has ended its side. */
  localClosed = false;
  /** The stream is over: nothing is sent or received any more. */
  closed = false;
  headersSent = false;
  /** While set, no WINDOW_UPDATE is sent for this stream, so the client soon has to stop sending. */
  paused = false;
  /** Whether the session lists this stream among those that have something to send. */
  listed = false;
  #queue: Uint8Array[] | undefined;
  #first = 0;
  #offset = 0;
  #queuedBytes = 0;
  #queueListeners: (() => void)[] | undefined;
  /** The remaining bytes of a partly sent message. */
  #begunBytes = 0;
  /** The bytes that {@link beginMessage} has announced, and that {@link sendPart} has not supplied yet. */
  missingBytes = 0;
  /** How the response ends once the queue is empty: with OK trailers, the last DATA frame, or the given trailers. */
  #ending: "ok" | "data" | HeaderList | undefined;

  constructor(
    readonly session: StreamSession,
    readonly id: number,
    sendWindow: number,
  ) {
    this.sendWindow = sendWindow;
  }

  /** Sends status 200 and the content type. The caller may then send messages, and must end with trailers. */
  respond(contentType: string): void {
    if (this.closed || this.headersSent) return;
    this.headersSent = true;
    this.session.answers.head(this.id, contentType);
  }

  /** Sends `headers`, which must include `:status`. The caller may then send messages, and must end with trailers. */
  respondWith(headers: HeaderList): void {
    if (this.closed || this.headersSent) return;
    this.headersSent = true;
    this.session.answers.written(this.id, headers, false);
  }

  /**
   * Sends one gRPC message. Returns false if it was queued: the caller should then wait for `onDrain`. `messageFlag` is
   * gRPC's compressed flag.
   */
  send(chunks: readonly Uint8Array[], totalBytes: number, messageFlag = 0): boolean {
    if (this.closed || this.localClosed) return true;
    const bytes = messagePrefixBytes + totalBytes;
    if (this.#queuedBytes === 0 && this.session.maySend(this, bytes)) {
      this.#sendDirectly(chunks, totalBytes, messageFlag);
      return true;
    }
    this.beginMessage(totalBytes, messageFlag);
    for (const chunk of chunks) this.sendPart(chunk);
    return false;
  }

  /** Starts a gRPC message. The caller must pass exactly `totalBytes` to {@link sendPart}, or call {@link finish}. */
  beginMessage(totalBytes: number, messageFlag = 0): void {
    const prefix = new Uint8Array(messagePrefixBytes);
    prefix[0] = messageFlag;
    writeUint32(prefix, 1, totalBytes);
    this.missingBytes = messagePrefixBytes + totalBytes;
    this.sendPart(prefix);
  }

  /** Queues the next bytes of a message. They must not change until the queue is freed. */
  sendPart(part: Uint8Array): void {
    if (this.closed || this.localClosed || part.length === 0) return;
    (this.#queue ??= []).push(part);
    this.missingBytes -= part.length;
    this.#queuedBytes += part.length;
    this.session.queuedBytes += part.length;
    this.session.listStream(this);
  }

  /** Sends a complete plain HTTP (non-gRPC) response. `body` must not change until it is sent. */
  answer(headers: HeaderList, body: Uint8Array): void {
    if (this.closed || this.headersSent) return;
    this.headersSent = true;
    this.session.answers.written(this.id, headers, body.length === 0);
    if (body.length === 0) {
      this.#sentEnd();
      return;
    }
    this.#queue = [body];
    this.#queuedBytes = body.length;
    this.session.queuedBytes += body.length;
    this.#ending = "data";
    this.session.listStream(this);
  }

  /** Bytes of the answer that wait to be sent. */
  get queuedBytes(): number {
    return this.#queuedBytes;
  }

  /** Calls `listener` once, when everything that is queued has been sent or dropped. */
  whenQueueIsFreed(listener: () => void): void {
    if (this.#queuedBytes === 0) listener();
    else (this.#queueListeners ??= []).push(listener);
  }

  /** Whether anything waits to be sent. */
  get waiting(): boolean {
    return this.#queuedBytes > 0;
  }

  /** Ends the answer with status OK, after all its messages. The receiver then gets `onFinished`. */
  finishOk(): void {
    if (this.closed || this.localClosed || this.#ending !== undefined) return;
    if (this.#queuedBytes > 0) this.#ending = "ok";
    else this.#sendOk();
  }

  /**
   * Ends the response with these trailers instead of status OK. Queued messages are dropped, but a partly sent message
   * is completed first if all its bytes are queued, because some clients report a truncated message instead of the status.
   */
  finish(trailers: HeaderList): void {
    if (this.closed || this.localClosed) return;
    if (this.missingBytes > 0) this.#dropQueue();
    else this.#dropUnbegun();
    this.#ending = trailers;
    if (this.#queuedBytes === 0) this.#sendTrailers(trailers);
  }

  /** Call after `finish` to stop waiting for a partly sent message. Drops the rest of it and sends the trailers. */
  finishNow(): void {
    const ending = this.#ending;
    if (this.closed || this.localClosed || typeof ending !== "object") return;
    this.#dropQueue();
    this.#sendTrailers(ending);
  }

  /** Answers with headers only. */
  refuse(headers: HeaderList): void {
    if (this.closed || this.headersSent) return;
    this.headersSent = true;
    this.session.answers.written(this.id, headers, true);
    this.#sentEnd();
  }

  /** Stops sending WINDOW_UPDATE for this stream. The client can only use up its remaining window. */
  pause(): void {
    this.paused = true;
  }

  resume(): void {
    this.paused = false;
    this.session.giveBack(this);
  }

  /**
   * Sends one frame of queued data. If that empties the queue of a finished response, also ends the stream. Returns
   * true if the stream can send another frame without waiting.
   */
  pump(windowBytes: number, peerFrameBytes: number): boolean {
    if (this.closed || this.localClosed) return false;
    if (this.#queuedBytes > 0) {
      const bytes = Math.min(this.#queuedBytes, this.sendWindow, windowBytes, peerFrameBytes, frameBytesMax);
      if (bytes <= 0) return false;
      this.#sendQueued(bytes);
    }
    if (this.#queuedBytes > 0) return this.sendWindow > 0;
    if (this.#ending === "ok") this.#sendOk();
    else if (this.#ending === "data") this.#sentEnd();
    else if (this.#ending !== undefined) this.#sendTrailers(this.#ending);
    else this.receiver?.onDrain();
    return this.#queuedBytes > 0 && !this.closed && this.sendWindow > 0;
  }

  /** Called by the session when the stream is over. */
  close(): void {
    this.closed = true;
    this.receiver = undefined;
    this.#dropQueue();
  }

  #sendOk(): void {
    this.session.answers.okTrailers(this.id);
    this.#sentEnd();
  }

  #sendTrailers(trailers: HeaderList): void {
    this.session.answers.written(this.id, trailers, true);
    this.#sentEnd();
  }

  #sentEnd(): void {
    this.localClosed = true;
    const receiver = this.receiver;
    this.receiver = undefined;
    this.session.streamFinished(this);
    receiver?.onFinished();
  }

  #sendDirectly(chunks: readonly Uint8Array[], totalBytes: number, messageFlag: number): void {
    const output = this.session.output;
    const bytes = messagePrefixBytes + totalBytes;
    output.data(this.id, bytes);
    const target = output.buffer;
    let at = output.end;
    target[at] = messageFlag;
    writeUint32(target, at + 1, totalBytes);
    at += messagePrefixBytes;
    for (let i = 0; i < chunks.length; i++) {
      const chunk = chunks[i]!;
      target.set(chunk, at);
      at += chunk.length;
    }
    output.end = at;
    this.#sent(bytes);
  }

  #sendQueued(bytes: number): void {
    const output = this.session.output;
    const last = this.#ending === "data" && bytes === this.#queuedBytes;
    output.frame(bytes, frameType.data, last ? flag.endStream : 0, this.id);
    this.#sent(bytes);
    this.#queuedBytes -= bytes;
    this.session.queuedBytes -= bytes;
    const queue = this.#queue!;
    let left = bytes;
    while (left > 0) {
      const chunk = queue[this.#first]!;
      // The first chunk of a message begins with the message's length.
      if (this.#begunBytes === 0) {
        this.#begunBytes =
          this.#ending === "data" ? this.#queuedBytes + bytes : messagePrefixBytes + readUint32(chunk, 1);
      }
      const taken = Math.min(chunk.length - this.#offset, left);
      if (taken === chunk.length) output.append(chunk);
      else output.appendPart(chunk, this.#offset, taken);
      left -= taken;
      this.#begunBytes -= taken;
      this.#offset += taken;
      if (this.#offset < chunk.length) break;
      this.#offset = 0;
      this.#first++;
    }
    if (this.#queuedBytes === 0) this.#forgetQueue();
    else if (this.#first >= sentChunksMax) {
      queue.splice(0, this.#first);
      this.#first = 0;
    }
  }

  #sent(bytes: number): void {
    this.sendWindow -= bytes;
    this.session.sent(bytes);
  }

  /** Drops all queued messages, except one that is already partly sent. */
  #dropUnbegun(): void {
    if (this.#begunBytes === 0) {
      this.#dropQueue();
      return;
    }
    const queue = this.#queue!;
    let end = this.#first;
    for (let left = this.#begunBytes + this.#offset; left > 0; end++) left -= queue[end]!.length;
    queue.length = end;
    this.session.queuedBytes -= this.#queuedBytes - this.#begunBytes;
    this.#queuedBytes = this.#begunBytes;
  }

  #dropQueue(): void {
    this.session.queuedBytes -= this.#queuedBytes;
    this.#queuedBytes = 0;
    this.#begunBytes = 0;
    this.#forgetQueue();
  }

  #forgetQueue(): void {
    this.#queue = undefined;
    this.#first = 0;
    this.#offset = 0;
    if (this.#queueListeners !== undefined) for (const listener of this.#queueListeners.splice(0)) listener();
  }
}
