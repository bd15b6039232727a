/** One gRPC call on an HTTP/2 stream: the framing of its messages, and its status. */
import { GrpcCode } from "../base/errors";
import { readUint32, writeUint32 } from "../proto/http2/protocol";
import type { Http2ClientSession } from "./http2/client-session";
import type { ClientReceiver, ClientStream, ResponseHeaders } from "./http2/client-stream";

const prefixBytes = 5;

/** Receives the responses of one call. */
export interface CallHandler {
  /** If set, `message` gets raw DATA payloads, with gRPC's length prefixes, instead of whole responses. */
  readonly raw?: boolean;
  /** Called for each response. The bytes are only valid until this function returns. */
  message(bytes: Uint8Array): void;
  /** Called once at the end of the call, with the gRPC code (0 for success), its message and any error details in base64. */
  end(code: number, text: string, fromServer: boolean, details?: string): void;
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

export class GrpcStream implements Stream, ClientReceiver {
  readonly #stream: ClientStream;
  /** Framed messages that wait for flow control. Undefined when there are none. */
  #unsent: Uint8Array[] | undefined;
  #finished = false;
  #over = false;
  #httpStatus = 0;
  #headers: ResponseHeaders | undefined;
  /** A response that has only partly arrived, including its prefix. `#partialBytes` of it are filled. */
  #partial: Buffer | undefined;
  #partialBytes = 0;

  /** Sends the request's header block. `ended` is called after the handler's `end`. */
  constructor(
    session: Http2ClientSession,
    block: Uint8Array,
    private readonly handler: CallHandler,
    private readonly ended: () => void,
  ) {
    this.#stream = session.open(block, true, this);
  }

  /** Copies the message. With `last`, the server is told that no more messages follow. */
  send(message: Uint8Array, last = false): void {
    if (this.#over || this.#finished) return;
    this.#finished = last;
    const bytes = prefixBytes + message.length;
    const output = this.#unsent === undefined ? this.#stream.tryFrame(bytes, last) : undefined;
    if (output !== undefined) {
      writeMessage(output.buffer, output.end, message);
      output.end += bytes;
      return;
    }
    const framed = Buffer.allocUnsafe(bytes);
    writeMessage(framed, 0, message);
    (this.#unsent ??= []).push(framed);
    this.#stream.wantWritable();
  }

  finish(): void {
    if (this.#over || this.#finished) return;
    this.#finished = true;
    if (this.#unsent === undefined) this.#stream.end();
  }

  cancel(): void {
    this.#stream.cancel();
    this.#end(GrpcCode.canceled, "canceled by the client");
  }

  pause(paused: boolean): void {
    this.#stream.pause(paused);
  }

  onWritable(stream: ClientStream): void {
    const unsent = this.#unsent;
    if (unsent === undefined) return;
    for (let first = unsent[0]; first !== undefined; first = unsent[0]) {
      const written = stream.write(first, 0, first.length);
      if (written < first.length) {
        unsent[0] = first.subarray(written);
        return stream.wantWritable();
      }
      unsent.shift();
    }
    this.#unsent = undefined;
    if (this.#finished) stream.end();
  }

  onHeaders(status: number, headers: ResponseHeaders): void {
    this.#httpStatus = status;
    this.#headers = headers;
  }

  onData(bytes: Uint8Array, start: number, end: number): void {
    if (this.#httpStatus !== 200) return;
    if (this.handler.raw) return this.handler.message(bytes.subarray(start, end));
    for (let at = start; at < end && !this.#over;) {
      const hasPrefix = this.#partial === undefined && end - at >= prefixBytes;
      const messageEnd = hasPrefix ? at + prefixBytes + readUint32(bytes, at + 1) : Infinity;
      if (messageEnd > end) at = this.#collect(bytes, at, end);
      else this.handler.message(bytes.subarray(at + prefixBytes, (at = messageEnd)));
    }
  }

  /** Adds bytes to the partly received response, and passes it on if it is complete. Returns the offset after them. */
  #collect(bytes: Uint8Array, start: number, end: number): number {
    const partial = (this.#partial ??= Buffer.allocUnsafe(prefixBytes));
    const taken = Math.min(end - start, partial.length - this.#partialBytes);
    partial.set(bytes.subarray(start, start + taken), this.#partialBytes);
    this.#partialBytes += taken;
    if (this.#partialBytes < partial.length) return end;
    const wholeBytes = prefixBytes + readUint32(partial, 1);
    if (partial.length < wholeBytes) {
      this.#partial = Buffer.allocUnsafe(wholeBytes);
      this.#partial.set(partial);
    } else {
      this.#partial = undefined;
      this.#partialBytes = 0;
      this.handler.message(partial.subarray(prefixBytes));
    }
    return start + taken;
  }

  onEnd(trailers = this.#headers): void {
    const code = Number(trailers?.get("grpc-status"));
    const details = code > 0 ? trailers?.get("grpc-status-details-bin") : undefined;
    if (code >= 0) this.#end(code, percentDecoded(trailers?.get("grpc-message") ?? ""), true, details);
    else if (this.#httpStatus !== 200) this.#end(GrpcCode.unknown, `HTTP status ${this.#httpStatus}`);
    else this.#end(GrpcCode.internal, "the response has no grpc-status");
  }

  onAbandoned(reason: string): void {
    this.#end(GrpcCode.unavailable, reason);
  }

  #end(code: number, text: string, fromServer = false, details?: string): void {
    if (this.#over) return;
    this.#over = true;
    this.#unsent = undefined;
    this.handler.end(code, text, fromServer, details);
    this.ended();
  }
}

function writeMessage(target: Uint8Array, at: number, message: Uint8Array): void {
  target[at] = 0;
  writeUint32(target, at + 1, message.length);
  target.set(message, at + prefixBytes);
}

/** Decodes grpc-message, in which bytes other than printable ASCII are written as %XX. */
function percentDecoded(text: string): string {
  if (!text.includes("%")) return text;
  const bytes = text.replaceAll(/%([0-9a-fA-F]{2})/g, (_, hex: string) =>
    String.fromCharCode(Number.parseInt(hex, 16)),
  );
  return Buffer.from(bytes, "latin1").toString("utf8");
}
