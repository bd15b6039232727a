/**
 * Makes a WebSocket look like an HTTP request and response to the gateway. The client's messages become the request
 * body. Each line of the response is sent as one message.
 */
import type { IncomingHttpHeaders } from "node:http";
import { type Duplex, PassThrough, Writable } from "node:stream";
import { encodeFrame, Opcode } from "./web-socket-frames";

/** How long a client may take to close its side after the server has closed its own. */
const closingMs = 1_000;
const lineEnd = 0x0a;

/** The client's messages, as the body of one request. */
export class MessageBody extends PassThrough {
  readonly method = "POST";

  constructor(
    readonly headers: IncomingHttpHeaders,
    readonly socket: Duplex,
  ) {
    super();
  }
}

/**
 * Sends each line of the gateway's response as one WebSocket message. A line that arrives in several chunks is sent as
 * several frames, and the last frame must carry the FIN bit. So the newest chunk waits in `#held` until it is known
 * whether more of the line follows.
 */
export class LineMessages extends Writable {
  statusCode = 200;
  headersSent = false;
  #held: Buffer | undefined;
  /** Set when a part of the current message has been sent. */
  #begun = false;

  constructor(readonly socket: Duplex) {
    super({ decodeStrings: false });
  }

  setHeader(): this {
    return this;
  }
  writeHead(): this {
    this.headersSent = true;
    return this;
  }

  override _write(chunk: string | Buffer, _encoding: BufferEncoding, done: () => void): void {
    // The close frame has been sent. Nothing may follow it.
    if (this.socket.writableEnded) {
      done();
      return;
    }
    const bytes = typeof chunk === "string" ? Buffer.from(chunk) : chunk;
    let takesMore = true;
    let start = 0;
    for (let end = bytes.indexOf(lineEnd); end !== -1; end = bytes.indexOf(lineEnd, start)) {
      if (this.#held !== undefined) this.#send(this.#held, false);
      this.#held = undefined;
      takesMore = this.#send(bytes.subarray(start, end), true);
      start = end + 1;
    }
    if (start < bytes.length) {
      if (this.#held !== undefined) takesMore = this.#send(this.#held, false);
      this.#held = bytes.subarray(start);
    }
    if (takesMore || this.socket.destroyed) done();
    else this.socket.once("drain", done);
  }

  override _final(done: () => void): void {
    if (this.#held !== undefined) this.#send(this.#held, true);
    closeWith(this.socket, 1000);
    done();
  }

  #send(payload: Buffer, final: boolean): boolean {
    const opcode = this.#begun ? Opcode.continuation : Opcode.text;
    this.#begun = !final;
    return this.socket.write(encodeFrame(opcode, payload, final));
  }
}

/** Sends a close frame, with the code if there is one, and ends the connection. */
export function closeWith(socket: Duplex, code: number | undefined): void {
  if (socket.destroyed || socket.writableEnded) return;
  const payload = Buffer.alloc(code === undefined ? 0 : 2);
  if (code !== undefined) payload.writeUInt16BE(code);
  // Start the close timeout only after everything is sent, so that a slow client still gets the whole response.
  socket.end(encodeFrame(Opcode.close, payload), () => {
    setTimeout(() => socket.destroy(), closingMs).unref();
  });
}
