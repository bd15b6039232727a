/**
 * A minimal gRPC client over HTTP/2 for the command-line tools. A call costs a few microseconds of CPU time, about a
 * tenth of the cost in a general-purpose client. So the client is not the bottleneck in a benchmark. Each `Connection`
 * collects its frames in a buffer and writes them together in a microtask.
 */
import type { Socket } from "bun";

import { connectionProblem } from "./connection-problem";
import { openFastSocket, type Target } from "./fast-socket";
import { FrameCutter, type FrameSink } from "../proto/http2/frame-cutter";
import { HpackDecoder, type HeaderField, type HeaderSink } from "../proto/http2/hpack";
import {
  flag,
  frameBytesDefault,
  frameHeaderBytes,
  frameType,
  preface,
  setting,
  streamIdMax,
  windowBytesDefault,
  windowBytesMax,
  writeFrameHeader,
} from "../proto/http2/protocol";
import { encodeLiterals, type Metadata, RequestHeaderEncoder } from "./http2/request-headers";
import { messageOf } from "../base/errors";

const grpcPrefixBytes = 5;
/** A WINDOW_UPDATE for the connection is sent each time this many bytes have been received. */
const windowRefillBytes = 2 ** 28;
const connectTimeoutMs = 5000;

interface ConnectionOptions {
  /** Timeout for connecting. */
  readonly timeoutMs?: number;
  /** Aborts the connection attempt. Has no effect once connected. */
  readonly signal?: AbortSignal | undefined;
  /** The receive window of each stream. After a call is paused, the server can send at most this many more bytes. */
  readonly streamWindowBytes?: number;
  readonly keepAlive?: { readonly intervalMs: number; readonly timeoutMs: number } | undefined;
}

/** Receives the responses of one call. */
export interface CallHandler {
  /** If set, `message` gets raw DATA payloads, with gRPC's length prefixes, instead of whole responses. */
  readonly raw?: boolean;
  /** Called for each response. The bytes are only valid until this function returns. */
  message(bytes: Uint8Array): void;
  /** Called once at the end of the call, with the gRPC code (0 for success) and its message. */
  end(code: number, text: string, fromServer: boolean): void;
}

/** A call to which more messages can be sent. */
export interface Stream {
  /** Sends another message. */
  send(message: Uint8Array): void;
  /** Tells the server that no more messages follow. */
  finish(): void;
  /** Cancels the call. The handler's `end` gets the gRPC code CANCELLED. */
  cancel(): void;
  /** While the call is paused, no WINDOW_UPDATE is sent for it, so the server soon has to stop sending. */
  pause(paused: boolean): void;
}

/** gRPC codes for errors that the client itself detects. */
const codeCanceled = 1;
const codeUnknown = 2;
const codeInternal = 13;
const codeUnavailable = 14;

/**
 * Discards the headers of calls that have already ended. Such headers must still be decoded, because they change the
 * HPACK table.
 */
const nobody: HeaderSink = { header() {} };

class OpenCall implements Stream, HeaderSink {
  sendWindow: number;
  /** Bytes that wait for the flow-control window. Undefined when there are none. */
  waiting: Buffer | undefined;
  finishWhenSent = false;
  finished = false;
  receivedUnacknowledged = 0;
  grpcCode = -1;
  grpcText = "";
  httpStatus = "";
  /**
   * Buffer for a response that has only partly arrived, including its 5-byte prefix.
   * `partialBytes` of it are filled.
   */
  partial: Buffer | undefined;
  partialBytes = 0;
  over = false;
  paused = false;

  constructor(
    readonly connection: Connection,
    readonly id: number,
    readonly handler: CallHandler,
    sendWindow: number,
  ) {
    this.sendWindow = sendWindow;
  }

  send(message: Uint8Array): void {
    this.connection.sendMessage(this, message, false);
  }

  finish(): void {
    this.connection.finishSending(this);
  }

  cancel(): void {
    this.connection.cancelCall(this);
  }

  pause(paused: boolean): void {
    this.paused = paused;
    this.connection.refillWindow(this);
  }

  header({ name, value }: HeaderField): void {
    if (name === "grpc-status") this.grpcCode = Number(value);
    else if (name === "grpc-message") this.grpcText = percentDecoded(value);
    else if (name === ":status") this.httpStatus = value;
  }
}

interface QueuedCall {
  readonly path: string;
  readonly message: Uint8Array | undefined;
  readonly handler: CallHandler;
  readonly metadata?: Metadata | undefined;
  readonly ready: (call: OpenCall | undefined) => void;
}

export class Connection implements FrameSink {
  #socket: Socket | undefined;
  #out = Buffer.allocUnsafe(65_536);
  #outStart = 0;
  #outEnd = 0;
  #flushDue = false;
  readonly #cutter = new FrameCutter("server");
  readonly #decoder = new HpackDecoder();
  #encoder: RequestHeaderEncoder | undefined;
  readonly #calls = new Map<number, OpenCall>();
  readonly #queued: QueuedCall[] = [];
  readonly #waitingForWindow = new Set<OpenCall>();
  #nextId = 1;
  #sendWindow = windowBytesDefault;
  #streamSendWindow = windowBytesDefault;
  #frameBytesMax = frameBytesDefault;
  #streamsMax = Number.POSITIVE_INFINITY;
  #receivedUnacknowledged = 0;
  #headerBlock: { id: number; endStream: boolean; parts: Buffer[] } | undefined;
  #failure: string | undefined;
  #goingAway = false;
  #retired = false;
  #heard = false;
  #pingTimer: ReturnType<typeof setTimeout> | undefined;
  #ready: { resolve: (connection: Connection) => void; reject: (error: Error) => void } | undefined;

  private constructor(
    private readonly target: Target,
    private readonly options: ConnectionOptions,
  ) {}

  /** Connects, and waits for the server's SETTINGS frame. Rejects with an Error that gives the reason. */
  static open(target: Target, options: ConnectionOptions = {}): Promise<Connection> {
    const connection = new Connection(target, options);
    return connection.#connect();
  }

  get #authority(): string {
    const { host, port } = this.target;
    return `${host.includes(":") ? `[${host}]` : host}:${port}`;
  }

  async #connect(): Promise<Connection> {
    const { promise, resolve, reject } = Promise.withResolvers<Connection>();
    this.#ready = { resolve, reject };
    const { timeoutMs = connectTimeoutMs, signal } = this.options;
    const giveUp = () => this.close();
    signal?.addEventListener("abort", giveUp);
    const timeout = setTimeout(() => this.#fail(`no answer within ${timeoutMs} ms`), timeoutMs);
    const url = `${this.target.path === undefined ? "http" : "unix"}${this.target.secure ? "s" : ""}://${this.#authority}`;
    const problem = (error: unknown) => connectionProblem(error, url);
    try {
      // Not awaited, because this promise stays pending for minutes when the host does not answer.
      openFastSocket(this.target, {
        open: (socket) => {
          this.#socket = socket;
          this.#sendPreface();
        },
        data: (_, chunk) => this.#receive(chunk),
        drain: () => this.#flush(),
        close: () =>
          this.#fail(
            this.#encoder === undefined ? problem(closedAtOnce()) : "the server closed the connection",
          ),
        error: (_, error) => this.#fail(problem(error)),
      }).then(
        (socket) => this.#failure !== undefined && socket.end(),
        (error: unknown) => this.#fail(problem(error)),
      );
      return await promise;
    } catch (error) {
      const why = messageOf(error);
      throw new Error(`cannot connect to ${this.#authority}: ${why}`, { cause: error });
    } finally {
      clearTimeout(timeout);
      signal?.removeEventListener("abort", giveUp);
      this.#ready = undefined;
    }
  }

  /** Makes a unary call. Copies the message. */
  call(path: string, message: Uint8Array, handler: CallHandler): void {
    if (this.#mayStart()) this.#start(path, message, handler);
    else this.#enqueue({ path, message: message.slice(), handler, ready: () => {} });
  }

  /** Opens a call to which more messages can be sent. */
  openStream(path: string, handler: CallHandler, metadata?: Metadata): Promise<Stream> {
    if (this.#mayStart()) return Promise.resolve(this.#start(path, undefined, handler, metadata));
    return new Promise((resolve, reject) => {
      this.#enqueue({
        path,
        message: undefined,
        metadata,
        handler,
        ready: (call) => (call === undefined ? reject(new Error(this.#failure)) : resolve(call)),
      });
    });
  }

  /** Closes the connection. Open calls end with the gRPC code UNAVAILABLE. */
  close(): void {
    this.#fail("connection closed by the client");
  }

  /** Closes the connection when its calls have ended. */
  retire(): void {
    this.#retired = true;
    if (this.#calls.size === 0) this.close();
  }

  /** Whether new calls can be made. */
  get isUsable(): boolean {
    return this.#failure === undefined && !this.#goingAway && !this.#retired;
  }

  /** Sends keepalive pings, but only while a call is open. Servers treat pings on an idle connection as abuse. */
  #watchSilence(pinged = false): void {
    const { keepAlive } = this.options;
    if (keepAlive === undefined) return;
    this.#heard = false;
    const look = () => {
      if (this.#heard || this.#calls.size === 0) return this.#watchSilence();
      if (pinged) return this.#fail("the server no longer answers");
      this.#frame(frameType.ping, 0, 0, 8);
      this.#outEnd = this.#out.writeBigUInt64BE(0n, this.#outEnd);
      this.#watchSilence(true);
    };
    this.#pingTimer = setTimeout(look, pinged ? keepAlive.timeoutMs : keepAlive.intervalMs).unref();
  }

  #mayStart(): boolean {
    return this.#failure === undefined && !this.#goingAway && this.#calls.size < this.#streamsMax;
  }

  #enqueue(call: QueuedCall): void {
    if (this.#failure !== undefined || this.#goingAway) {
      const text = this.#failure ?? "the server is going away";
      queueMicrotask(() => {
        call.ready(undefined);
        call.handler.end(codeUnavailable, text, false);
      });
    } else this.#queued.push(call);
  }

  #start(path: string, message: Uint8Array | undefined, handler: CallHandler, metadata?: Metadata): OpenCall {
    const call = new OpenCall(this, this.#nextId, handler, this.#streamSendWindow);
    this.#nextId += 2;
    if (this.#nextId > streamIdMax) this.#goingAway = true;
    this.#calls.set(call.id, call);
    const usual = this.#encoder!.encode(path);
    const block =
      metadata === undefined ? usual : Buffer.concat([usual, ...encodeLiterals(Object.entries(metadata))]);
    this.#frame(frameType.headers, flag.endHeaders, call.id, block.length);
    block.copy(this.#out, this.#outEnd);
    this.#outEnd += block.length;
    if (message !== undefined) this.sendMessage(call, message, true);
    return call;
  }

  /** Adds a gRPC message to the output. With `last`, the server is told that no more messages follow. */
  sendMessage(call: OpenCall, message: Uint8Array, last: boolean): void {
    if (call.over || call.finished) return;
    if (last) call.finished = true;
    const bytes = grpcPrefixBytes + message.length;
    const fits = bytes <= this.#frameBytesMax && bytes <= this.#sendWindow && bytes <= call.sendWindow;
    if (fits && call.waiting === undefined) {
      this.#frame(frameType.data, last ? flag.endStream : 0, call.id, bytes);
      this.#out[this.#outEnd] = 0;
      this.#out.writeUInt32BE(message.length, this.#outEnd + 1);
      this.#out.set(message, this.#outEnd + grpcPrefixBytes);
      this.#outEnd += bytes;
      this.#sendWindow -= bytes;
      call.sendWindow -= bytes;
      return;
    }
    const framed = Buffer.allocUnsafe(bytes);
    framed[0] = 0;
    framed.writeUInt32BE(message.length, 1);
    framed.set(message, grpcPrefixBytes);
    call.waiting = call.waiting === undefined ? framed : Buffer.concat([call.waiting, framed]);
    call.finishWhenSent ||= last;
    this.#waitingForWindow.add(call);
    this.#pump(call);
  }

  finishSending(call: OpenCall): void {
    if (call.over || call.finished) return;
    call.finished = true;
    if (call.waiting !== undefined) call.finishWhenSent = true;
    else this.#frame(frameType.data, flag.endStream, call.id, 0);
  }

  cancelCall(call: OpenCall): void {
    if (call.over) return;
    this.#reset(call.id);
    this.#end(call, codeCanceled, "canceled by the client");
  }

  #reset(id: number): void {
    this.#frame(frameType.resetStream, 0, id, 4);
    this.#out.writeUInt32BE(8, this.#outEnd);
    this.#outEnd += 4;
  }

  /** Sends the waiting bytes as far as the flow-control windows allow. */
  #pump(call: OpenCall): void {
    while (call.waiting !== undefined) {
      const bytes = Math.min(call.waiting.length, this.#frameBytesMax, this.#sendWindow, call.sendWindow);
      if (bytes <= 0) return;
      const all = bytes === call.waiting.length;
      this.#frame(frameType.data, all && call.finishWhenSent ? flag.endStream : 0, call.id, bytes);
      call.waiting.copy(this.#out, this.#outEnd, 0, bytes);
      this.#outEnd += bytes;
      this.#sendWindow -= bytes;
      call.sendWindow -= bytes;
      call.waiting = all ? undefined : call.waiting.subarray(bytes);
    }
    this.#waitingForWindow.delete(call);
  }

  #sendPreface(): void {
    this.#reserve(preface.length);
    this.#outEnd += this.#out.write(preface, this.#outEnd, "latin1");
    const settings: [id: number, value: number][] = [
      [setting.enablePush, 0],
      [setting.initialWindowSize, this.options.streamWindowBytes ?? windowBytesMax],
    ];
    this.#frame(frameType.settings, 0, 0, settings.length * 6);
    for (const [id, value] of settings) {
      this.#out.writeUInt16BE(id, this.#outEnd);
      this.#out.writeUInt32BE(value, this.#outEnd + 2);
      this.#outEnd += 6;
    }
    this.#openWindow(0, windowBytesMax - windowBytesDefault);
    this.#flush();
  }

  #openWindow(id: number, bytes: number): void {
    this.#frame(frameType.windowUpdate, 0, id, 4);
    this.#out.writeUInt32BE(bytes, this.#outEnd);
    this.#outEnd += 4;
  }

  /** Writes the header of a frame, and makes space for its payload. */
  #frame(type: number, flags: number, id: number, payloadBytes: number): void {
    this.#reserve(frameHeaderBytes + payloadBytes);
    writeFrameHeader(this.#out, this.#outEnd, payloadBytes, type, flags, id);
    this.#outEnd += frameHeaderBytes;
    if (!this.#flushDue) {
      this.#flushDue = true;
      queueMicrotask(() => this.#flush());
    }
  }

  #reserve(bytes: number): void {
    if (this.#outEnd + bytes <= this.#out.length) return;
    const used = this.#outEnd - this.#outStart;
    const target =
      used + bytes <= this.#out.length
        ? this.#out
        : Buffer.allocUnsafe(2 * Math.max(this.#out.length, used + bytes));
    this.#out.copy(target, 0, this.#outStart, this.#outEnd);
    this.#out = target;
    this.#outStart = 0;
    this.#outEnd = used;
  }

  #flush(): void {
    this.#flushDue = false;
    if (this.#socket === undefined || this.#failure !== undefined || this.#outStart === this.#outEnd) return;
    const written = this.#socket.write(this.#out, this.#outStart, this.#outEnd - this.#outStart);
    if (written > 0) this.#outStart += written;
    if (this.#outStart === this.#outEnd) {
      this.#outStart = 0;
      this.#outEnd = 0;
    }
  }

  #fail(reason: string): void {
    if (this.#failure !== undefined) return;
    this.#failure = reason;
    clearTimeout(this.#pingTimer);
    this.#ready?.reject(new Error(reason));
    this.#socket?.end();
    for (const call of this.#calls.values()) this.#end(call, codeUnavailable, reason);
    for (const queued of this.#queued.splice(0)) {
      queued.ready(undefined);
      queued.handler.end(codeUnavailable, reason, false);
    }
  }

  #end(call: OpenCall, code: number, text: string, fromServer = false): void {
    if (call.over) return;
    call.over = true;
    this.#calls.delete(call.id);
    this.#waitingForWindow.delete(call);
    call.handler.end(code, text, fromServer);
    this.#startQueued();
    if (this.#retired) this.retire();
  }

  #startQueued(): void {
    while (this.#queued.length > 0 && this.#mayStart()) {
      const next = this.#queued.shift()!;
      next.ready(this.#start(next.path, next.message, next.handler, next.metadata));
    }
  }

  #receive(chunk: Buffer): void {
    this.#heard = true;
    try {
      this.#cutter.read(chunk, this);
    } catch (error) {
      this.#fail(
        this.#encoder === undefined
          ? "what answers there is not gRPC; check the port, and http:// or https://"
          : messageOf(error),
      );
    }
  }

  /** Called for each received frame. */
  frame(bytes: Buffer, at: number, end: number): boolean {
    const id = bytes.readUInt32BE(at + 5) & 0x7fff_ffff;
    this.#handleFrame(bytes[at + 3]!, bytes[at + 4]!, id, bytes.subarray(at + frameHeaderBytes, end));
    return this.#failure === undefined;
  }

  #handleFrame(type: number, flags: number, id: number, payload: Buffer): void {
    switch (type) {
      case frameType.data:
        this.#handleData(flags, id, payload);
        break;
      case frameType.headers: {
        let body = withoutPadding(flags, payload);
        if (flags & flag.priority) body = body.subarray(5);
        this.#headerBlock = { id, endStream: (flags & flag.endStream) !== 0, parts: [body] };
        if (flags & flag.endHeaders) this.#handleHeaders();
        break;
      }
      case frameType.continuation:
        this.#headerBlock?.parts.push(payload);
        if (flags & flag.endHeaders) this.#handleHeaders();
        break;
      case frameType.resetStream: {
        const call = this.#calls.get(id);
        if (call !== undefined)
          this.#end(call, codeUnavailable, `stream reset with ${payload.readUInt32BE(0)}`);
        break;
      }
      case frameType.settings:
        if (!(flags & flag.acknowledge)) this.#handleSettings(payload);
        break;
      case frameType.ping:
        if (!(flags & flag.acknowledge)) {
          this.#frame(frameType.ping, flag.acknowledge, 0, payload.length);
          this.#outEnd += payload.copy(this.#out, this.#outEnd);
        }
        break;
      case frameType.goAway:
        this.#handleGoAway(payload);
        break;
      case frameType.windowUpdate:
        this.#handleWindowUpdate(id, payload.readUInt32BE(0) & 0x7fff_ffff);
        break;
      default:
    }
  }

  #handleSettings(payload: Buffer): void {
    let tableBytes = 4096;
    for (let at = 0; at + 6 <= payload.length; at += 6) {
      const value = payload.readUInt32BE(at + 2);
      switch (payload.readUInt16BE(at)) {
        case setting.headerTableSize:
          tableBytes = value;
          break;
        case setting.maxConcurrentStreams:
          this.#streamsMax = value;
          break;
        case setting.initialWindowSize:
          for (const call of this.#calls.values()) call.sendWindow += value - this.#streamSendWindow;
          this.#streamSendWindow = value;
          break;
        case setting.maxFrameSize:
          this.#frameBytesMax = value;
          break;
        default:
      }
    }
    this.#frame(frameType.settings, flag.acknowledge, 0, 0);
    if (this.#encoder === undefined) this.#watchSilence();
    this.#encoder ??= new RequestHeaderEncoder(this.#authority, this.target.secure, tableBytes);
    for (const call of this.#waitingForWindow) this.#pump(call);
    this.#startQueued();
    this.#ready?.resolve(this);
  }

  #handleWindowUpdate(id: number, bytes: number): void {
    if (id === 0) {
      this.#sendWindow += bytes;
      for (const call of this.#waitingForWindow) this.#pump(call);
      return;
    }
    const call = this.#calls.get(id);
    if (call === undefined) return;
    call.sendWindow += bytes;
    if (call.waiting !== undefined) this.#pump(call);
  }

  #handleGoAway(payload: Buffer): void {
    this.#goingAway = true;
    const lastId = payload.readUInt32BE(0) & 0x7fff_ffff;
    const code = payload.readUInt32BE(4);
    const text = `server goes away with ${code} ${payload.subarray(8).toString("latin1")}`.trimEnd();
    for (const call of this.#calls.values()) {
      if (call.id > lastId) this.#end(call, codeUnavailable, text);
    }
    for (const queued of this.#queued.splice(0)) {
      queued.ready(undefined);
      queued.handler.end(codeUnavailable, text, false);
    }
  }

  #handleHeaders(): void {
    const { id, endStream, parts } = this.#headerBlock!;
    this.#headerBlock = undefined;
    const call = this.#calls.get(id);
    const block = parts.length === 1 ? parts[0]! : Buffer.concat(parts);
    this.#decoder.decode(block, 0, block.length, call ?? nobody);
    if (call !== undefined && endStream) this.#endByTrailers(call);
  }

  #endByTrailers(call: OpenCall): void {
    if (!call.finished) this.#reset(call.id);
    if (call.grpcCode >= 0) this.#end(call, call.grpcCode, call.grpcText, true);
    else if (call.httpStatus !== "200") this.#end(call, codeUnknown, `HTTP status ${call.httpStatus}`);
    else this.#end(call, codeInternal, "the answer carries no grpc-status");
  }

  #handleData(flags: number, id: number, payload: Buffer): void {
    this.#receivedUnacknowledged += payload.length;
    if (this.#receivedUnacknowledged > windowRefillBytes) {
      this.#openWindow(0, this.#receivedUnacknowledged);
      this.#receivedUnacknowledged = 0;
    }
    const call = this.#calls.get(id);
    if (call === undefined) return;
    call.receivedUnacknowledged += payload.length;
    if (!(flags & flag.endStream)) this.refillWindow(call);
    if (!call.handler.raw) this.#takeMessages(call, withoutPadding(flags, payload));
    else if (call.httpStatus === "200") call.handler.message(withoutPadding(flags, payload));
    if (flags & flag.endStream && !call.over) this.#endByTrailers(call);
  }

  refillWindow(call: OpenCall): void {
    const { streamWindowBytes = windowBytesMax } = this.options;
    if (call.paused || call.over || call.receivedUnacknowledged <= streamWindowBytes / 8) return;
    this.#openWindow(call.id, call.receivedUnacknowledged);
    call.receivedUnacknowledged = 0;
  }

  /** Splits the data of DATA frames into gRPC messages. */
  #takeMessages(call: OpenCall, chunk: Buffer): void {
    let at = 0;
    while (at < chunk.length) {
      if (call.partial !== undefined) {
        at = continuePartial(call, chunk, at);
        if (call.over) return;
        continue;
      }
      const end =
        chunk.length - at < grpcPrefixBytes
          ? Number.POSITIVE_INFINITY
          : at + grpcPrefixBytes + chunk.readUInt32BE(at + 1);
      if (end > chunk.length) {
        const wanted = end === Number.POSITIVE_INFINITY ? grpcPrefixBytes : end - at;
        call.partial = Buffer.allocUnsafe(wanted);
        call.partialBytes = chunk.copy(call.partial, 0, at);
        return;
      }
      call.handler.message(chunk.subarray(at + grpcPrefixBytes, end));
      if (call.over) return;
      at = end;
    }
  }
}

/**
 * Appends bytes from `chunk` to the partly received response. If the response is then complete, the handler gets it.
 * Returns the offset of the first unused byte in `chunk`.
 */
function continuePartial(call: OpenCall, chunk: Buffer, start: number): number {
  let partial = call.partial!;
  let at = start;
  const take = (): void => {
    const taken = chunk.copy(partial, call.partialBytes, at);
    call.partialBytes += taken;
    at += taken;
  };
  take();
  if (call.partialBytes < partial.length) return at;
  if (partial.length === grpcPrefixBytes) {
    const length = partial.readUInt32BE(1);
    if (length > 0) {
      const whole = Buffer.allocUnsafe(grpcPrefixBytes + length);
      partial.copy(whole);
      partial = whole;
      call.partial = whole;
      take();
      if (call.partialBytes < whole.length) return at;
    }
  }
  call.partial = undefined;
  call.handler.message(partial.subarray(grpcPrefixBytes));
  return at;
}

function closedAtOnce(): Error {
  return Object.assign(new Error("the connection was closed at once"), { code: "ECONNRESET" });
}

function withoutPadding(flags: number, payload: Buffer): Buffer {
  return flags & flag.padded ? payload.subarray(1, payload.length - payload[0]!) : payload;
}

/** Decodes grpc-message, in which bytes other than printable ASCII are written as %XX. */
function percentDecoded(text: string): string {
  if (!text.includes("%")) return text;
  const bytes = text.replaceAll(/%([0-9a-fA-F]{2})/g, (_, hex: string) =>
    String.fromCharCode(Number.parseInt(hex, 16)),
  );
  return Buffer.from(bytes, "latin1").toString("utf8");
}
