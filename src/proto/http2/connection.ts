/**
 * The base class for both ends of an HTTP/2 connection (RFC 9113). It validates received frames, reassembles header
 * blocks and tracks the flow-control windows. Throwing a {@link ConnectionError} ends the connection.
 */
import { ChurnMap } from "../../base/churn-map";
import { ConnectionError, requireLength, requireNoStream, requireStream } from "./connection-error";
import { writeWindowUpdate } from "./control-frames";
import { FrameCutter, type FrameSink } from "./frame-cutter";
import { FrequencyLimit } from "./frequency-limit";
import { Output, type OutputBudget, type OutputSocket, type TurnEnded } from "./output";
import {
  errorCode,
  flag,
  frameBytesDefault,
  frameBytesMax,
  frameHeaderBytes,
  frameType,
  readUint32,
  setting,
  streamIdMax,
  windowBytesDefault,
  windowBytesMax,
} from "./protocol";

/** What a connection needs from its streams. */
interface ConnectedStream {
  readonly id: number;
  /** How many more bytes may be sent on this stream. Can become negative if the other side shrinks the window. */
  sendWindow: number;
  /** Bytes received since the last WINDOW_UPDATE was sent for this stream. */
  receivedBytes: number;
  /** Whether the stream is in `ready`, the connection's queue of streams with data to send. */
  listed: boolean;
  /** Whether the stream has something to send. */
  readonly waiting: boolean;
}

interface ConnectionOptions {
  readonly budget: OutputBudget;
  readonly receivesFrom: "client" | "server";
  readonly headerListBytesMax: number;
  /** The flow-control window for receiving on each stream. */
  readonly streamWindowBytes: number;
  /** Flood limit: how many no-op frames, such as PRIORITY or empty DATA, the other side may send per `periodMs`. */
  readonly idleFramesMax: number;
}

/** The flow-control window for receiving on the whole connection. */
export const connectionWindowBytes = 16 * 1024 ** 2;
/** A WINDOW_UPDATE for the connection is sent each time this many bytes have been received. */
const connectionRefillBytes = connectionWindowBytes / 4;
const settingsMax = 200;
export const periodMs = 10_000;

export abstract class Http2Connection<Stream extends ConnectedStream> implements FrameSink, TurnEnded {
  readonly output: Output;
  closed = false;
  /** Set when the connection is ending or has ended. Nothing more is read then. */
  closing = false;
  protected readonly cutter: FrameCutter;
  protected readonly byId = new ChurnMap<number, Stream>();
  /** The stream of the last frame. The next frame is nearly always for the same one. */
  protected recent: Stream | undefined;
  /** Streams with data to send, in round-robin order. */
  protected ready: Stream[] = [];
  sendWindow = windowBytesDefault;
  protected peerStreamWindow = windowBytesDefault;
  protected peerFrameBytes = frameBytesDefault;
  protected readonly streamWindowBytes: number;
  protected settingsSeen = false;
  /** A header block whose last frame has not arrived yet. */
  protected block: HeaderBlock | undefined;
  protected readonly headerListBytesMax: number;
  readonly #idleFrames: FrequencyLimit;
  readonly #settings = new FrequencyLimit(settingsMax, periodMs);
  #receivedBytes = 0;

  constructor(socket: OutputSocket, options: ConnectionOptions) {
    this.output = new Output(socket, options.budget, this);
    this.cutter = new FrameCutter(options.receivesFrom);
    this.headerListBytesMax = options.headerListBytesMax;
    this.streamWindowBytes = options.streamWindowBytes;
    this.#idleFrames = new FrequencyLimit(options.idleFramesMax, periodMs);
  }

  abstract turnEnded(): void;
  protected abstract onBlock(id: number, last: boolean, bytes: Uint8Array, start: number, end: number): void;
  /** Called with the payload of a DATA frame, which is in `bytes[start, end)`. The payload may be empty. */
  protected abstract onData(
    stream: Stream,
    last: boolean,
    bytes: Uint8Array,
    start: number,
    end: number,
  ): void;
  protected abstract onReset(id: number, code: number): void;
  protected abstract onGoAway(lastId: number, code: number, reason: Uint8Array): void;
  /** Called for each ping. Returns whether to answer it. */
  protected abstract onPing(): boolean;
  protected abstract onPingAnswer(): void;
  protected abstract onSettingsApplied(): void;
  /** Called for a frame on a stream that is not open. Throws when that stream was never opened. */
  protected abstract onUnknownStream(id: number, what: string): void;
  /** Called when the other side has broken the protocol on one stream. */
  protected abstract streamError(id: number, code: number, reason: string): void;

  /** Called by `cutter` with each frame. */
  frame(bytes: Uint8Array, at: number, frameEnd: number): boolean {
    const type = bytes[at + 3]!;
    const flags = bytes[at + 4]!;
    const id = readUint32(bytes, at + 5) & windowBytesMax;
    let start = at + frameHeaderBytes;
    let end = frameEnd;
    if (this.block !== undefined && (type !== frameType.continuation || id !== this.block.id)) {
      throw new ConnectionError(errorCode.protocolError, "a header block was interrupted");
    }
    if (!this.settingsSeen && type !== frameType.settings) {
      throw new ConnectionError(
        errorCode.protocolError,
        "the first frame is not SETTINGS, so the connection is not HTTP/2",
      );
    }
    if (type === frameType.data || type === frameType.headers) {
      requireStream(id, type === frameType.data ? "DATA" : "HEADERS");
      if ((flags & flag.padded) !== 0) {
        requireLength(end > start, "padding");
        end -= bytes[start++]!;
      }
      if (type === frameType.headers && (flags & flag.priority) !== 0) start += 5;
      if (end < start) throw new ConnectionError(errorCode.protocolError, "padding exceeds the payload");
    }
    switch (type) {
      case frameType.data:
        this.#receiveData(bytes, flags, id, start, end, frameEnd - at - frameHeaderBytes);
        break;
      case frameType.headers:
        if ((flags & flag.endHeaders) !== 0) {
          this.onBlock(id, (flags & flag.endStream) !== 0, bytes, start, end);
        } else {
          this.block = new HeaderBlock(id, flags, this.headerListBytesMax);
          this.block.add(bytes, start, end);
        }
        break;
      case frameType.continuation:
        this.#receiveContinuation(bytes, flags, start, end);
        break;
      case frameType.windowUpdate:
        requireLength(end - start === 4, "WINDOW_UPDATE");
        this.#receiveWindow(id, readUint32(bytes, start) & windowBytesMax);
        break;
      case frameType.resetStream:
        requireStream(id, "RST_STREAM");
        requireLength(end - start === 4, "RST_STREAM");
        this.onReset(id, readUint32(bytes, start));
        break;
      case frameType.settings:
        this.#receiveSettings(bytes, flags, id, start, end);
        break;
      case frameType.ping:
        this.#receivePing(bytes, flags, id, start, end);
        break;
      case frameType.priority:
        requireStream(id, "PRIORITY");
        if (end - start !== 5)
          this.streamError(id, errorCode.frameSizeError, "PRIORITY has an invalid length");
        this.idle();
        break;
      case frameType.goAway:
        requireNoStream(id, "GOAWAY");
        requireLength(end - start >= 8, "GOAWAY");
        this.idle();
        this.onGoAway(
          readUint32(bytes, start) & streamIdMax,
          readUint32(bytes, start + 4),
          bytes.subarray(start + 8, end),
        );
        break;
      case frameType.pushPromise:
        throw new ConnectionError(errorCode.protocolError, "PUSH_PROMISE is not allowed");
      default:
        this.idle();
    }
    return !this.closing;
  }

  /** Counts a no-op frame, such as PRIORITY or empty DATA. Throws if the other side sends too many. */
  protected idle(): void {
    if (this.#idleFrames.exceeded()) {
      throw new ConnectionError(errorCode.enhanceYourCalm, "too many empty frames");
    }
  }

  /** Adds the stream to `ready`, the queue of streams with data to send. */
  listStream(stream: Stream): void {
    if (stream.listed || this.closed) return;
    stream.listed = true;
    this.ready.push(stream);
    this.output.schedule();
  }

  /** Counts bytes of DATA that were written to the output. */
  sent(bytes: number): void {
    this.sendWindow -= bytes;
    this.output.turnBytes += bytes;
  }

  /** Sends a WINDOW_UPDATE for the stream once a quarter of its receive window is used. */
  protected openWindow(stream: Stream): void {
    if (stream.receivedBytes < this.streamWindowBytes / 4) return;
    writeWindowUpdate(this.output, stream.id, stream.receivedBytes);
    stream.receivedBytes = 0;
  }

  protected findStream(id: number): Stream | undefined {
    const { recent } = this;
    if (recent !== undefined && recent.id === id) return recent;
    const stream = this.byId.get(id);
    if (stream !== undefined) this.recent = stream;
    return stream;
  }

  protected forget(stream: Stream): void {
    this.byId.delete(stream.id);
    if (this.recent === stream) this.recent = undefined;
  }

  /** `length` includes the frame's padding, because padding counts for flow control. */
  #receiveData(
    bytes: Uint8Array,
    flags: number,
    id: number,
    start: number,
    end: number,
    length: number,
  ): void {
    this.#receivedBytes += length;
    if (this.#receivedBytes > connectionWindowBytes) {
      throw new ConnectionError(
        errorCode.flowControlError,
        "DATA exceeds the connection's flow-control window",
      );
    }
    if (this.#receivedBytes >= connectionRefillBytes) {
      writeWindowUpdate(this.output, 0, this.#receivedBytes);
      this.#receivedBytes = 0;
    }
    const last = (flags & flag.endStream) !== 0;
    if (end === start && !last) this.idle();
    const stream = this.findStream(id);
    if (stream === undefined) {
      this.onUnknownStream(id, "DATA");
      return;
    }
    stream.receivedBytes += length;
    if (stream.receivedBytes > this.streamWindowBytes) {
      this.streamError(id, errorCode.flowControlError, "DATA exceeds the stream's flow-control window");
    } else this.onData(stream, last, bytes, start, end);
  }

  #receiveContinuation(bytes: Uint8Array, flags: number, start: number, end: number): void {
    const { block } = this;
    if (block === undefined) throw new ConnectionError(errorCode.protocolError, "unexpected CONTINUATION");
    block.add(bytes, start, end);
    if ((flags & flag.endHeaders) === 0) return;
    this.block = undefined;
    const whole = block.whole();
    this.onBlock(block.id, (block.flags & flag.endStream) !== 0, whole, 0, whole.length);
  }

  #receiveWindow(id: number, more: number): void {
    if (id === 0) {
      if (more === 0)
        throw new ConnectionError(errorCode.protocolError, "WINDOW_UPDATE with an increment of 0");
      this.sendWindow += more;
      if (this.sendWindow > windowBytesMax) {
        throw new ConnectionError(errorCode.flowControlError, "connection flow-control window overflow");
      }
      if (this.ready.length > 0) this.output.schedule();
      return;
    }
    const stream = this.findStream(id);
    if (stream === undefined) {
      this.onUnknownStream(id, "WINDOW_UPDATE");
      return;
    }
    stream.sendWindow += more;
    if (more === 0) this.streamError(id, errorCode.protocolError, "WINDOW_UPDATE with an increment of 0");
    else if (stream.sendWindow > windowBytesMax) {
      this.streamError(id, errorCode.flowControlError, "stream flow-control window overflow");
    } else if (stream.waiting) this.listStream(stream);
  }

  #receiveSettings(bytes: Uint8Array, flags: number, id: number, start: number, end: number): void {
    requireNoStream(id, "SETTINGS");
    if (this.#settings.exceeded()) throw new ConnectionError(errorCode.enhanceYourCalm, "too many settings");
    const acknowledges = (flags & flag.acknowledge) !== 0;
    requireLength(acknowledges ? end === start : (end - start) % 6 === 0, "SETTINGS");
    if (acknowledges) return;
    this.settingsSeen = true;
    readSettings(bytes, start, end, (name, value) => this.onSetting(name, value));
    this.output.frame(0, frameType.settings, flag.acknowledge, 0);
    this.onSettingsApplied();
  }

  protected onSetting(name: number, value: number): void {
    if (name === setting.maxFrameSize) this.peerFrameBytes = value;
    if (name !== setting.initialWindowSize) return;
    const more = value - this.peerStreamWindow;
    this.peerStreamWindow = value;
    if (more === 0) return;
    for (const stream of this.byId.values()) {
      stream.sendWindow += more;
      if (stream.sendWindow > windowBytesMax) {
        throw new ConnectionError(errorCode.flowControlError, "stream flow-control window overflow");
      }
      if (stream.waiting && stream.sendWindow > 0) this.listStream(stream);
    }
  }

  #receivePing(bytes: Uint8Array, flags: number, id: number, start: number, end: number): void {
    requireNoStream(id, "PING");
    requireLength(end - start === 8, "PING");
    if ((flags & flag.acknowledge) !== 0) {
      this.idle();
      this.onPingAnswer();
    } else if (this.onPing()) {
      this.output.frame(8, frameType.ping, flag.acknowledge, 0);
      this.output.append(bytes.subarray(start, end));
    }
  }
}

/** A header block with more frames than this is refused. Only an attacker would send one. */
const headerFramesMax = 128;

/** Collects a header block that arrives in several frames. */
class HeaderBlock {
  readonly #parts: Buffer[] = [];
  readonly #bytesMax: number;
  #bytes = 0;

  /** `listBytesMax` is the limit for the decoded headers. The encoded block may be a little larger. */
  constructor(
    readonly id: number,
    readonly flags: number,
    listBytesMax: number,
  ) {
    this.#bytesMax = listBytesMax + frameBytesDefault;
  }

  /** Appends a copy of one frame's fragment to the block. Throws if the block becomes too large. */
  add(bytes: Uint8Array, start: number, end: number): void {
    this.#parts.push(Buffer.from(bytes.subarray(start, end)));
    this.#bytes += end - start;
    if (this.#parts.length > headerFramesMax || this.#bytes > this.#bytesMax) {
      throw new ConnectionError(errorCode.enhanceYourCalm, "header block too large");
    }
  }

  whole(): Buffer {
    return Buffer.concat(this.#parts);
  }
}

/**
 * Passes each setting of a SETTINGS frame in `bytes[start, end)` to `hear`. The caller has checked the length.
 * Throws when a value is not allowed.
 */
function readSettings(
  bytes: Uint8Array,
  start: number,
  end: number,
  hear: (name: number, value: number) => void,
): void {
  for (let at = start; at < end; at += 6) {
    const name = (bytes[at]! << 8) | bytes[at + 1]!;
    const value = readUint32(bytes, at + 2);
    if (name === setting.enablePush && value > 1) {
      throw new ConnectionError(errorCode.protocolError, "ENABLE_PUSH is neither 0 nor 1");
    }
    if (name === setting.initialWindowSize && value > windowBytesMax) {
      throw new ConnectionError(errorCode.flowControlError, "INITIAL_WINDOW_SIZE too large");
    }
    if (name === setting.maxFrameSize && (value < frameBytesDefault || value > frameBytesMax)) {
      throw new ConnectionError(errorCode.protocolError, "MAX_FRAME_SIZE out of range");
    }
    hear(name, value);
  }
}
