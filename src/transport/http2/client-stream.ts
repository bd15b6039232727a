/** One request of a client session, and the receiver of its answer. */
import type { Output } from "./output";
import { errorCode, frameType } from "../../proto/http2/protocol";

export type SentHeaders = readonly (readonly [name: string, value: string])[];

/**
 * Receives the response to one request. None of its methods is called after `onEnd`, `onAbandoned` or {@link
 * ClientStream.cancel}.
 */
export interface ClientReceiver {
  onHeaders(status: number, headers: ReadonlyMap<string, string>): void;
  /**
   * Receives a piece of the response body in `bytes[start, end)`. Keeping a reference to the piece keeps the whole
   * network chunk in memory.
   */
  onData(bytes: Uint8Array, start: number, end: number): void;
  /** The answer is complete. */
  onEnd(): void;
  /** The stream was reset, or the connection is closed. */
  onAbandoned(reason: string): void;
  /** Tells the receiver that it may write to the stream. Called once after {@link ClientStream.wantRoom}. */
  onRoom(stream: ClientStream): void;
}

/** What a stream needs from its connection. */
interface ClientStreamSession {
  readonly output: Output;
  /** Adds the stream to the connection's queue of streams with data to send. */
  listStream(stream: ClientStream): void;
  /** How many of `bytes` fit into the flow-control windows and the output buffer now. */
  roomFor(stream: ClientStream, bytes: number): number;
  /** Counts bytes of DATA that were written to the output. */
  sent(bytes: number): void;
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

  constructor(
    readonly session: ClientStreamSession,
    readonly id: number,
    public sendWindow: number,
    receiver: ClientReceiver,
  ) {
    this.receiver = receiver;
  }

  /**
   * Requests one call of `receiver.onRoom`. The call comes at the end of this event loop turn, or later if flow control
   * or the socket does not allow sending yet.
   */
  wantRoom(): void {
    if (this.sendWindow > 0) this.session.listStream(this);
    else this.waiting = true;
  }

  /**
   * Sends as much of `bytes[start, end)` as flow control and the output buffer allow. Returns the number of bytes sent.
   */
  write(bytes: Uint8Array, start: number, end: number): number {
    const { session } = this;
    const { output } = session;
    let at = start;
    while (at < end) {
      const length = session.roomFor(this, end - at);
      if (length <= 0) break;
      output.frame(length, frameType.data, 0, this.id);
      output.append(bytes.subarray(at, at + length));
      this.sendWindow -= length;
      session.sent(length);
      at += length;
    }
    return at - start;
  }

  /** Cancels the request. The receiver gets no further events. */
  cancel(): void {
    if (this.receiver === undefined) return;
    this.receiver = undefined;
    this.session.reset(this, errorCode.cancel);
  }

  /** Called by the session when the answer is complete. */
  ended(): void {
    const { receiver } = this;
    this.receiver = undefined;
    receiver?.onEnd();
  }

  /** Called by the session when the stream was reset or the connection is closed. */
  abandon(reason: string): void {
    const { receiver } = this;
    this.receiver = undefined;
    receiver?.onAbandoned(reason);
  }
}
