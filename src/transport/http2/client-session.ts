/**
 * The client side of an HTTP/2 connection between members (RFC 9113), built for a few busy, long-lived streams and a
 * few simple requests. All frames of one event-loop turn are written together. Whatever the server sends, the session
 * never throws or uses unbounded memory.
 */
import type { Duplex } from "node:stream";
import { ClientStream, type ClientReceiver, type SentHeaders } from "./client-stream";
import { connectionWindowBytes, Http2Connection } from "./connection";
import { ConnectionError } from "../../proto/http2/connection-error";
import { writeReset, writeSettings, writeWindowUpdate } from "./control-frames";
import { type HeaderField, HpackDecoder, integerBytes } from "../../proto/http2/hpack";
import { type OutputBudget } from "./output";
import {
  errorCode,
  flag,
  frameBytesDefault,
  frameType,
  preface,
  setting,
  streamIdMax,
  windowBytesDefault,
} from "../../proto/http2/protocol";
import { messageOf } from "../../base/errors";

/** The flow-control window for receiving on each stream. */
const streamWindowBytes = 4 * 1024 ** 2;
const headerListBytesMax = 16 * 1024;
/** Flood limit: how many frames without body data, such as PING or empty DATA, the server may send per `periodMs`. */
const idleFramesMax = 20_000;
/** Limit for the size of sent frames, so that streams take turns. */
const sentFrameBytesMax = frameBytesDefault;
const pingBytes = 8;

interface ClientSessionOptions {
  readonly budget: OutputBudget;
  /** Host and port, for the header `:authority`. */
  readonly authority: string;
  /** Called once when the connection closes, after all its open streams have been notified. */
  readonly closed: (reason: string) => void;
  /** Called when a ping sent by {@link Http2ClientSession.ping} was answered. */
  readonly pinged: () => void;
}

export class Http2ClientSession extends Http2Connection<ClientStream> {
  readonly last = true;
  /** Set whenever bytes arrive. The session's owner clears it at each liveness check. */
  heard = false;
  readonly #options: ClientSessionOptions;
  readonly #decoder = new HpackDecoder();
  #nextId = 1;
  #goingAway = false;

  constructor(socket: Duplex, options: ClientSessionOptions) {
    const { budget } = options;
    super(socket, { budget, receivesFrom: "server", headerListBytesMax, streamWindowBytes, idleFramesMax });
    this.#options = options;
  }

  /** Takes over a connected socket and sends the preface. */
  start(): void {
    const socket = this.socket;
    socket.on("data", (chunk: Buffer) => this.#receive(chunk));
    socket.on("drain", () => {
      this.output.drained();
      if (this.output.end > 0 || this.ready.length > 0) this.output.schedule();
    });
    socket.on("end", () => this.destroy("the connection was closed"));
    socket.on("error", (error: Error) => this.destroy(error.message));
    socket.on("close", () => this.destroy("the connection was closed"));
    this.output.reserve(preface.length);
    this.output.append(Buffer.from(preface, "latin1"));
    writeSettings(this.output, [
      [setting.enablePush, 0],
      [setting.initialWindowSize, streamWindowBytes],
    ]);
    writeWindowUpdate(this.output, 0, connectionWindowBytes - windowBytesDefault);
  }

  /** Whether further requests may be made. */
  get usable(): boolean {
    return !this.closed && !this.#goingAway && this.#nextId <= streamIdMax;
  }

  /** How many streams are open. */
  get openStreams(): number {
    return this.byId.size;
  }

  /** Begins a request. With `hasBody`, the stream stays open for {@link ClientStream.write}. */
  request(
    method: "GET" | "POST",
    path: string,
    headers: SentHeaders,
    hasBody: boolean,
    receiver: ClientReceiver,
  ): ClientStream {
    const stream = new ClientStream(this, this.#nextId, this.peerStreamWindow, receiver);
    this.#nextId += 2;
    this.byId.set(stream.id, stream);
    if (!hasBody) stream.localClosed = true;
    const block = requestBlock(method, path, this.#options.authority, headers);
    const flags = flag.endHeaders | (hasBody ? 0 : flag.endStream);
    this.output.frame(block.length, frameType.headers, flags, stream.id);
    this.output.append(block);
    return stream;
  }

  /** Sends a ping, to find out whether the other side is alive. */
  ping(): void {
    if (this.closed) return;
    this.output.frame(pingBytes, frameType.ping, 0, 0);
    this.output.append(Buffer.from("peer-rtt", "latin1"));
  }

  /** Sends the queued data that flow control allows, then half-closes the socket. The server closes the other half. */
  finish(): void {
    if (this.closed) return;
    for (const stream of this.ready.splice(0)) stream.receiver?.onRoom(stream);
    this.output.finish(() => {});
  }

  /** Closes the connection at once. */
  destroy(reason: string): void {
    if (this.closed) return;
    this.closing = true;
    this.closed = true;
    this.output.flush();
    this.output.close();
    this.cutter.close();
    this.block = undefined;
    this.ready = [];
    this.socket.destroy();
    const open = [...this.byId.values()];
    this.byId.clear();
    for (const stream of open) stream.abandon(reason);
    this.#options.closed(reason);
  }

  // Methods that `ClientStream` calls.

  /** How many bytes the stream may send now, at most `bytes`. Flow control and the output buffer limit the amount. */
  roomFor(stream: ClientStream, bytes: number): number {
    if (this.output.blocked || !this.output.hasRoom()) return 0;
    return Math.min(bytes, stream.sendWindow, this.sendWindow, sentFrameBytesMax);
  }

  reset(stream: ClientStream, code: number): void {
    if (this.closed) return;
    writeReset(this.output, stream.id, code);
    this.forget(stream);
  }

  /** Writes pending frames. Called at the end of an event-loop turn, after `output.schedule()`. */
  turnEnded(): void {
    this.output.turnEnded();
    this.flush();
    if (this.closed) return;
    if (this.ready.length > 0 && !this.output.blocked && this.sendWindow > 0) this.output.schedule();
  }

  /**
   * Sends the streams' queued data now, as far as flow control allows, instead of at the end of the event-loop turn.
   */
  flush(): void {
    if (this.closed) return;
    const ready = this.ready;
    if (ready.length > 0 && !this.output.blocked && this.sendWindow > 0) {
      this.ready = [];
      for (const stream of ready) {
        stream.listed = false;
        stream.waiting = false;
        stream.receiver?.onRoom(stream);
      }
    }
    this.output.flush();
  }

  // Handling of received frames.

  #receive(chunk: Buffer): void {
    if (this.closed) return;
    this.heard = true;
    if (!this.settingsSeen && chunk.subarray(0, 7).toString("latin1") === "HTTP/1.") {
      this.destroy("the answer is HTTP/1, not HTTP/2");
      return;
    }
    try {
      this.cutter.read(chunk, this);
    } catch (error) {
      this.destroy(messageOf(error));
    }
  }

  protected onData(stream: ClientStream, last: boolean, bytes: Uint8Array, start: number, end: number): void {
    if (end > start) stream.receiver?.onData(bytes, start, end);
    if (last) this.#ended(stream);
    else this.openWindow(stream);
  }

  protected onBlock(id: number, last: boolean, bytes: Uint8Array, start: number, end: number): void {
    const headers = new Map<string, string>();
    let listBytes = 0;
    this.#decoder.decode(bytes, start, end, {
      header({ name, value, bytes: fieldBytes }: HeaderField) {
        listBytes += fieldBytes;
        if (listBytes <= headerListBytesMax) headers.set(name, value);
      },
    });
    this.idle();
    const stream = this.byId.get(id);
    if (stream === undefined) return;
    const status = Number(headers.get(":status"));
    // Ignore informational 1xx responses (RFC 9110, section 15.2), and trailers, which have no status.
    if (status >= 200) stream.receiver?.onHeaders(status, headers);
    if (last) this.#ended(stream);
  }

  #ended(stream: ClientStream): void {
    if (this.byId.get(stream.id) !== stream) return;
    this.forget(stream);
    if (!stream.localClosed) writeReset(this.output, stream.id, errorCode.noError);
    stream.ended();
  }

  protected onReset(id: number, code: number): void {
    this.idle();
    const stream = this.byId.get(id);
    if (stream === undefined) return;
    this.forget(stream);
    stream.abandon(`stream reset with code ${code}`);
  }

  protected onGoAway(code: number, reason: Uint8Array): void {
    this.#goingAway = true;
    if (code === errorCode.noError) return;
    const text = JSON.stringify(Buffer.from(reason.subarray(0, 200)).toString("latin1"));
    this.destroy(`the other side ended the connection with code ${code} ${text}`);
  }

  protected onPing(): boolean {
    this.idle();
    return true;
  }

  protected onPingAnswer(): void {
    this.#options.pinged();
  }

  /** Frames on streams that are cancelled may still arrive, and are ignored. */
  protected onUnknownStream(): void {}

  protected streamError(_: number, code: number, reason: string): void {
    throw new ConnectionError(code, reason);
  }
}

/** Indexes in HPACK's static table. */
const caName = 1;
const methodIndex = { GET: 0x82, POST: 0x83 } as const;
const pathName = 4;
const schemeHttp = 0x86;

/**
 * Encodes the request headers without HPACK compression. A connection carries few requests, so compressing them would
 * save almost nothing.
 */
function requestBlock(method: "GET" | "POST", path: string, authority: string, headers: SentHeaders): Buffer {
  const text = (value: string): Buffer[] => [
    integerBytes(0, 7, Buffer.byteLength(value, "latin1")),
    Buffer.from(value, "latin1"),
  ];
  return Buffer.concat([
    Buffer.of(methodIndex[method], schemeHttp),
    integerBytes(0, 4, pathName),
    ...text(path),
    integerBytes(0, 4, caName),
    ...text(authority),
    ...headers.flatMap(([name, value]) => [Buffer.of(0), ...text(name), ...text(value)]),
  ]);
}
