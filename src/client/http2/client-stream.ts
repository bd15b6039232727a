/** One request of a client session, and the receiver of its answer. */
import type { Output } from "../../proto/http2/output";
import type { HeaderField, HeaderSink } from "../../proto/http2/hpack";
import { errorCode, flag, frameType } from "../../proto/http2/protocol";

/** The headers or trailers of a response. Fields beyond the size limit are dropped. */
export class ResponseHeaders implements HeaderSink {
  readonly #fields: HeaderField[] = [];
  #bytes = 0;

  constructor(private readonly bytesMax = 0) {}

  header(field: HeaderField): void {
    this.#bytes += field.bytes;
    if (this.#bytes <= this.bytesMax) this.#fields.push(field);
  }

  get(name: string): string | undefined {
    const fields = this.#fields;
    for (let at = fields.length - 1; at >= 0; at--) if (fields[at]!.name === name) return fields[at]!.value;
    return undefined;
  }
}

/**
 * Receives the response to one request. None of its methods is called after `onEnd`, `onAbandoned` or {@link
 * ClientStream.cancel}.
 */
export interface ClientReceiver {
  onHeaders(status: number, headers: ResponseHeaders): void;
  /**
   * Receives a piece of the response body in `bytes[start, end)`. Keeping a reference to the piece keeps the whole
   * network chunk in memory.
   */
  onData(bytes: Uint8Array, start: number, end: number): void;
  /** The response is complete. `trailers` is the header block that ended it, if one did. */
  onEnd(trailers: ResponseHeaders | undefined): void;
  /** The stream was reset, or the connection is closed. */
  onAbandoned(reason: string): void;
  /** Tells the receiver that it may write to the stream. Called once after {@link ClientStream.wantWritable}. */
  onWritable(stream: ClientStream): void;
}

/** What a stream needs from its connection. */
interface ClientStreamSession {
  readonly output: Output;
  /** Adds the stream to the connection's queue of streams with data to send. */
  listStream(stream: ClientStream): void;
  /** How many of `bytes` fit into the flow-control windows and the output buffer now. */
  sendableBytes(stream: ClientStream, bytes: number): number;
  /** Counts bytes of DATA that were written to the output. */
  sent(bytes: number): void;
  /** Sends a WINDOW_UPDATE for the stream, if one is due. */
  refill(stream: ClientStream): void;
  reset(stream: ClientStream, code: number): void;
}

export class ClientStream {
  receiver: ClientReceiver | undefined;
  /** This side has ended the stream. */
  localClosed = false;
  /** Bytes received since the last WINDOW_UPDATE was sent for this stream. */
  receivedBytes = 0;
  /** Whether the session lists this stream among those that have something to send. */
  listed = false;
  /** Set when there is something to send, but the stream's flow-control window is used up. */
  waiting = false;
  /** Whether the headers of the response have arrived. */
  hasResponse = false;
  /** While set, no WINDOW_UPDATE is sent for this stream, so the server soon has to stop sending. */
  paused = false;

  constructor(
    readonly session: ClientStreamSession,
    readonly id: number,
    public sendWindow: number,
    receiver: ClientReceiver,
  ) {
    this.receiver = receiver;
  }

  /**
   * Requests one call of `receiver.onWritable`. The call comes at the end of this event loop turn, or later if flow control
   * or the socket does not allow sending yet.
   */
  wantWritable(): void {
    if (this.sendWindow > 0) this.session.listStream(this);
    else this.waiting = true;
  }

  /**
   * Sends as much of `bytes[start, end)` as flow control and the output buffer allow. Returns the number of bytes sent.
   */
  write(bytes: Uint8Array, start: number, end: number): number {
    let at = start;
    while (at < end) {
      const length = this.session.sendableBytes(this, end - at);
      if (length <= 0) break;
      this.#dataFrame(length, false).append(bytes.subarray(at, at + length));
      at += length;
    }
    return at - start;
  }

  /**
   * Starts a DATA frame of `length` bytes, if all of them may be sent now. The caller then appends them to the returned
   * output. With `last`, the frame ends the request.
   */
  tryFrame(length: number, last: boolean): Output | undefined {
    return this.session.sendableBytes(this, length) === length ? this.#dataFrame(length, last) : undefined;
  }

  /** Ends the request. The response continues. */
  end(): void {
    if (!this.localClosed) this.#dataFrame(0, true);
  }

  #dataFrame(length: number, last: boolean): Output {
    const { session } = this;
    session.output.frame(length, frameType.data, last ? flag.endStream : 0, this.id);
    session.sent(length);
    this.sendWindow -= length;
    if (last) this.localClosed = true;
    return session.output;
  }

  pause(paused: boolean): void {
    this.paused = paused;
    this.session.refill(this);
  }

  /** Cancels the request. The receiver gets no further events. */
  cancel(): void {
    if (this.receiver === undefined) return;
    this.receiver = undefined;
    this.session.reset(this, errorCode.cancel);
  }

  /** Called by the session when the answer is complete. */
  ended(trailers: ResponseHeaders | undefined): void {
    const { receiver } = this;
    this.receiver = undefined;
    receiver?.onEnd(trailers);
  }

  /** Called by the session when the stream was reset or the connection is closed. */
  abandon(reason: string): void {
    const { receiver } = this;
    this.receiver = undefined;
    receiver?.onAbandoned(reason);
  }
}
