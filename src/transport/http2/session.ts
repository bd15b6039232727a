/**
 * The server side of one HTTP/2 connection (RFC 9113) over any socket, built for many short calls. Frames are parsed in
 * place and requests are dispatched during parsing. Responses are collected in one buffer. Whatever the client sends,
 * the session never throws or uses unbounded memory.
 */
import type { Duplex } from "node:stream";
import { AnswerHeaders } from "./answer-headers";
import { connectionWindowBytes, Http2Connection, periodMs } from "../../proto/http2/connection";
import { closeWhenEnded } from "./ended-sockets";
import { ConnectionError } from "../../proto/http2/connection-error";
import {
  writeGoAway,
  writePing,
  writeReset,
  writeSettings,
  writeWindowUpdate,
} from "../../proto/http2/control-frames";
import { FrequencyLimit } from "../../proto/http2/frequency-limit";
import { NodeSocket, readSocket } from "./node-socket";
import { type OutputBudget } from "../../proto/http2/output";
import { errorCode, setting, windowBytesDefault } from "../../proto/http2/protocol";
import { RequestDecoder, type RequestHeaders } from "./request";
import { Http2Stream, type StreamSession } from "./stream";
import { messageOf } from "../../base/errors";

/** Gets the events of one connection. */
export interface SessionHandler {
  /**
   * A request has arrived. Its body goes to the receiver of the stream.
   * If there is no body, `stream.remoteClosed` is set.
   */
  request(stream: Http2Stream, headers: RequestHeaders): void;
  /** A ping has arrived. Returns false if the handler has ended the connection because of too many pings. */
  ping(): boolean;
  /** Called after a stream's queued DATA was written to the output. */
  wrote(): void;
  /** Called when the connection has closed, after all its open streams were aborted. */
  closed(): void;
}

interface SessionOptions {
  /** Limit of open streams. Further ones are refused. 4294967295 means no limit. */
  readonly maxConcurrentStreams: number;
  /**
   * Size limit for the decoded headers of a request (RFC 9113, section 6.5.2). A request that exceeds it fails. If the
   * headers far exceed the limit even before decoding, the whole connection is closed.
   */
  readonly headerListBytesMax: number;
  readonly budget: OutputBudget;
  /** The flow-control window for receiving on each stream. Default 1 MiB. */
  readonly streamWindowBytes?: number;
  readonly failed: (reason: string) => void;
}

/** The default flow-control window for receiving on each stream. */
const streamWindowBytesDefault = 1024 ** 2;
/**
 * How many open streams a client may reset per `periodMs`. A reset is cheap for the client but wastes the server's work
 * (the Rapid Reset attack, CVE-2023-44487).
 */
const resetsMax = 20_000;
/**
 * Flood limit: how many no-op frames the client may send per `periodMs`. The limit is high because a normal client may
 * send one such frame per call: an END_STREAM for a stream that the server has just closed.
 */
const idleFramesMax = 200_000;
/** The server remembers this many streams that it has reset, so that it can ignore frames still in flight for them. */
const resetIdsMax = 64;
/** How long a closing connection stays open, so that the client can read the GOAWAY frame. */
const lingerMs = 1_000;
/** Messages up to this size may bypass the stream's queue and go directly into the connection's output buffer. */
const directBytesMax = 64 * 1024;

export class Http2Session extends Http2Connection<Http2Stream> implements StreamSession {
  readonly answers: AnswerHeaders;
  queuedBytes = 0;
  /** Set whenever bytes arrive. The session's owner clears it at each liveness check. */
  heard = true;
  /** When the current chunk was received, by `performance.now()`. */
  chunkAtMs = 0;
  readonly #decoder: RequestDecoder;
  #handler: SessionHandler | undefined;
  #highestId = 0;
  #lastTakenUp = 0;
  #refusing = false;
  /**
   * Streams whose response is complete, but whose client has not sent END_STREAM yet. Such a stream is first added to
   * `#answered`. At the end of the event-loop turn, it moves to `#answeredBefore`. If it is still open one turn later,
   * the server sends RST_STREAM.
   */
  #answered: Http2Stream[] = [];
  #answeredBefore: Http2Stream[] = [];
  #readingPaused = false;
  #resetIds: number[] | undefined;
  #linger: ReturnType<typeof setTimeout> | undefined;
  readonly #resets = new FrequencyLimit(resetsMax, periodMs);

  constructor(
    readonly socket: Duplex,
    private readonly options: SessionOptions,
  ) {
    const { budget, headerListBytesMax, streamWindowBytes = streamWindowBytesDefault } = options;
    super(new NodeSocket(socket), {
      budget,
      receivesFrom: "client",
      headerListBytesMax,
      streamWindowBytes,
      idleFramesMax,
    });
    this.#decoder = new RequestDecoder(headerListBytesMax);
    this.answers = new AnswerHeaders(this.output);
  }

  /** Takes over the socket. The caller must not have read from it. */
  start(handler: SessionHandler): void {
    this.#handler = handler;
    const socket = this.socket;
    readSocket(socket, (chunk) => this.#receive(chunk));
    socket.on("drain", () => this.#drained());
    closeWhenEnded(socket, () => this.destroy());
    socket.on("error", (error: Error) => {
      this.options.failed(error.message);
      this.destroy();
    });
    socket.on("close", () => this.#lost());
    this.#sendSettings();
  }

  /** The streams that are open. */
  get streams(): Iterable<Http2Stream> {
    return this.byId.values();
  }

  /** Sends GOAWAY, which tells the client to open no more streams. New streams are refused from now on. */
  goAway(): void {
    if (this.#refusing || this.closing) return;
    this.#refusing = true;
    writeGoAway(this.output, this.#lastTakenUp, errorCode.noError, "");
  }

  /** Sends GOAWAY with this reason and ends the connection. Open streams are abandoned. */
  fail(code: number, reason: string): void {
    if (this.closing) return;
    writeGoAway(this.output, this.#lastTakenUp, code, reason);
    this.#end();
    this.#abandonStreams();
    this.#lingerOn();
  }

  /** Closes the connection when everything has been sent. */
  close(): void {
    if (this.closing) return;
    // Some streams have a complete response but no END_STREAM from the client. End them cleanly with NO_ERROR.
    for (const stream of [...this.#answeredBefore, ...this.#answered]) {
      if (!stream.closed) this.resetStream(stream, errorCode.noError);
    }
    this.#end();
    this.#abandonStreams();
  }

  /** Closes the connection at once. */
  destroy(): void {
    this.output.flush();
    this.closing = true;
    this.socket.destroy();
    this.#abandonStreams();
  }

  sendPing(): void {
    writePing(this.output);
  }

  // Methods of `StreamSession`, for the streams.

  maySend(stream: Http2Stream, bytes: number): boolean {
    return (
      bytes <= this.sendWindow &&
      bytes <= stream.sendWindow &&
      bytes <= this.peerFrameBytes &&
      bytes <= directBytesMax &&
      this.output.hasSpace()
    );
  }

  streamFinished(stream: Http2Stream): void {
    if (stream.remoteClosed) this.#remove(stream);
    else {
      this.#answered.push(stream);
      this.output.schedule();
    }
  }

  resetStream(stream: Http2Stream, code: number): void {
    this.#writeReset(stream.id, code);
    this.#remove(stream);
  }

  giveBack(stream: Http2Stream): void {
    if (!stream.paused && !stream.remoteClosed && !stream.closed) this.openWindow(stream);
  }

  /** Writes pending frames. Called at the end of an event-loop turn, after `output.schedule()`. */
  turnEnded(): void {
    this.output.turnEnded();
    if (this.closed || this.closing) return;
    for (const stream of this.#answeredBefore) {
      if (!stream.closed) this.resetStream(stream, errorCode.noError);
    }
    this.#answeredBefore = this.#answered;
    if (this.#answered.length > 0) this.#answered = [];
    this.#pump();
    this.output.flush();
    const goesOn = this.ready.length > 0 && this.sendWindow > 0 && !this.output.blocked;
    if (goesOn || this.#answeredBefore.length > 0) this.output.schedule();
    this.#holdBack();
  }

  // Handling of received frames.

  #receive(chunk: Buffer): void {
    if (this.closing) return;
    this.heard = true;
    this.chunkAtMs = performance.now();
    try {
      this.cutter.read(chunk, this);
    } catch (error) {
      if (error instanceof ConnectionError) {
        this.options.failed(error.message);
        this.fail(error.code, error.message);
      } else {
        this.options.failed(messageOf(error));
        this.fail(errorCode.internalError, "");
      }
    }
    this.#holdBack();
  }

  protected onData(stream: Http2Stream, last: boolean, bytes: Uint8Array, start: number, end: number): void {
    if (stream.remoteClosed) {
      this.streamError(stream.id, errorCode.streamClosed);
      return;
    }
    // Set `remoteClosed` before `onData`, so that a synchronous response can close the stream at once.
    if (last) stream.remoteClosed = true;
    if (end > start) stream.receiver?.onData(bytes, start, end);
    if (last) this.#remoteEnded(stream);
    else this.giveBack(stream);
  }

  #remoteEnded(stream: Http2Stream): void {
    stream.remoteClosed = true;
    if (stream.closed) return;
    if (stream.localClosed) this.#remove(stream);
    else stream.receiver?.onEnd();
  }

  protected onBlock(id: number, last: boolean, bytes: Uint8Array, start: number, end: number): void {
    let headers: RequestHeaders;
    try {
      headers = this.#decoder.decode(bytes, start, end);
    } catch (error) {
      throw new ConnectionError(errorCode.compressionError, messageOf(error));
    }
    if (id > this.#highestId && (id & 1) === 1) {
      this.#highestId = id;
      this.#begin(id, headers, last);
      return;
    }
    const stream = this.byId.get(id);
    if (stream === undefined) {
      if ((id & 1) === 0)
        throw new ConnectionError(errorCode.protocolError, "the client used a server-initiated stream ID");
      this.idle();
      if (this.#resetIds?.includes(id) === true) return;
      throw new ConnectionError(errorCode.streamClosed, "HEADERS on a closed stream");
    }
    if (stream.remoteClosed) this.streamError(id, errorCode.streamClosed);
    else if (!last || headers.hasPseudo || headers.malformed) {
      this.streamError(id, errorCode.protocolError);
    } else this.#remoteEnded(stream);
  }

  #begin(id: number, headers: RequestHeaders, last: boolean): void {
    if (this.#refusing || this.byId.size >= this.options.maxConcurrentStreams) {
      // REFUSED_STREAM tells the client that its request was not processed. So it may
      // send the request again, also to another server.
      this.#refuseStream(id, errorCode.refusedStream);
      return;
    }
    if (headers.tooLong) {
      this.#refuseStream(id, errorCode.enhanceYourCalm);
      return;
    }
    if (!headers.complete) {
      this.#refuseStream(id, errorCode.protocolError);
      return;
    }
    const stream = new Http2Stream(this, id, this.peerStreamWindow);
    stream.remoteClosed = last;
    this.byId.set(id, stream);
    this.recent = stream;
    this.#lastTakenUp = id;
    this.#handler!.request(stream, headers);
    if (last && !stream.closed) this.#remoteEnded(stream);
  }

  protected onReset(id: number): void {
    const stream = this.byId.get(id);
    if (stream === undefined) this.onUnknownStream(id, "RST_STREAM");
    else this.#abandon(stream);
  }

  protected onGoAway(): void {}

  protected onPing(): boolean {
    return this.#handler!.ping();
  }

  protected onPingAnswer(): void {}

  protected onSettingsApplied(): void {}

  protected override onSetting(name: number, value: number): void {
    if (name === setting.headerTableSize) this.answers.tableBytes(value);
    else super.onSetting(name, value);
  }

  protected onUnknownStream(id: number, what: string): void {
    if (id > this.#highestId || (id & 1) === 0) {
      throw new ConnectionError(errorCode.protocolError, `${what} on an idle stream`);
    }
    // A WINDOW_UPDATE for a stream that has just closed is normal, so it does not count toward the flood limit.
    if (what !== "WINDOW_UPDATE") this.idle();
  }

  /** Resets a stream on which the client has broken the protocol. */
  protected streamError(id: number, code: number): void {
    const stream = this.byId.get(id);
    this.#writeReset(id, code);
    if (stream === undefined) this.idle();
    else this.#abandon(stream);
  }

  /** Aborts a stream after the client reset it or broke the protocol on it. Both count toward `resetsMax`. */
  #abandon(stream: Http2Stream): void {
    const receiver = stream.receiver;
    this.#remove(stream);
    receiver?.abandon();
    if (this.#resets.exceeded()) throw new ConnectionError(errorCode.enhanceYourCalm, "too many resets");
  }

  #refuseStream(id: number, code: number): void {
    this.#writeReset(id, code);
    this.idle();
  }

  #remove(stream: Http2Stream): void {
    stream.close();
    this.forget(stream);
  }

  // Sending of frames.

  #pump(): void {
    const ready = this.ready;
    const output = this.output;
    // Each stream sends one frame. If it can send more, it is put at the end of the list.
    while (ready.length > 0 && this.sendWindow > 0 && !output.blocked && output.hasSpace()) {
      const stream = ready.shift()!;
      stream.listed = false;
      if (stream.pump(this.sendWindow, this.peerFrameBytes)) this.listStream(stream);
      this.#handler!.wrote();
    }
  }

  #sendSettings(): void {
    const { maxConcurrentStreams, headerListBytesMax } = this.options;
    const settings: [number, number][] = [
      [setting.initialWindowSize, this.streamWindowBytes],
      [setting.maxHeaderListSize, headerListBytesMax],
    ];
    if (maxConcurrentStreams < 0xffff_ffff)
      settings.push([setting.maxConcurrentStreams, maxConcurrentStreams]);
    writeSettings(this.output, settings);
    writeWindowUpdate(this.output, 0, connectionWindowBytes - windowBytesDefault);
  }

  #writeReset(id: number, code: number): void {
    writeReset(this.output, id, code);
    this.#resetIds ??= [];
    if (this.#resetIds.length === resetIdsMax) this.#resetIds.shift();
    this.#resetIds.push(id);
  }

  /**
   * Applies backpressure: pauses the socket if the client is not reading its responses. The socket is resumed when the
   * output has drained.
   */
  #holdBack(): void {
    if (this.closing || this.#readingPaused || !this.output.blocked || this.output.hasSpace()) return;
    this.#readingPaused = true;
    this.socket.pause();
  }

  #drained(): void {
    if (this.closed) return;
    this.output.drained();
    if (this.#readingPaused) {
      this.#readingPaused = false;
      this.socket.resume();
    }
    if (this.output.end > 0 || this.ready.length > 0) this.output.schedule();
  }

  #end(): void {
    this.closing = true;
    this.cutter.close();
    this.block = undefined;
    this.output.finish(() => this.#lingerOn());
    // Keep reading and discarding input. Closing with unread input causes a TCP reset, which can lose the GOAWAY.
    if (this.#readingPaused) this.socket.resume();
  }

  /** Gives the client time to read everything and close its side. Then closes the connection. */
  #lingerOn(): void {
    if (this.closed || this.#linger !== undefined) return;
    this.#linger = setTimeout(() => this.socket.destroy(), lingerMs).unref();
  }

  #abandonStreams(): void {
    const open = [...this.byId.values()];
    this.byId.clear();
    this.ready = [];
    this.recent = undefined;
    for (const stream of open) {
      const receiver = stream.receiver;
      stream.close();
      receiver?.abandon();
    }
  }

  #lost(): void {
    if (this.closed) return;
    this.closed = true;
    this.closing = true;
    clearTimeout(this.#linger);
    this.output.close();
    this.#abandonStreams();
    this.#handler?.closed();
  }
}
