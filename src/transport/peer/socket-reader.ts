/** Reads known amounts from a socket, in the short exchanges before or instead of HTTP/2. */
import type { Duplex } from "node:stream";
import { pageHeadBytesMax } from "./limits";

export interface ResponseHead {
  /** NaN if the other side does not speak HTTP/1.1. */
  readonly status: number;
  readonly text: string;
}

/** The socket was closed, or its deadline passed, before the expected bytes arrived. */
export class ConnectionClosedError extends Error {}

export class SocketReader implements Disposable {
  readonly #socket: Duplex;
  readonly #bytesMax: number;
  #buffered: Buffer;
  #isClosed: boolean;
  #wake = () => {};

  /** Closes the socket if more than `bytesMax` bytes are unread. `first` has the bytes that were already received. */
  constructor(socket: Duplex, bytesMax: number, first: Buffer = Buffer.alloc(0)) {
    this.#socket = socket;
    this.#bytesMax = bytesMax;
    this.#buffered = first;
    this.#isClosed = socket.destroyed;
    socket
      .on("data", this.#received)
      .on("end", this.#closed)
      .on("close", this.#closed)
      .on("error", this.#closed);
  }

  async bytes(count: number): Promise<Buffer> {
    await this.#until(() => this.#buffered.length >= count);
    const taken = this.#buffered.subarray(0, count);
    this.#buffered = this.#buffered.subarray(count);
    return taken;
  }

  async head(): Promise<ResponseHead> {
    const endOf = () => this.#buffered.subarray(0, pageHeadBytesMax).indexOf("\r\n\r\n");
    await this.#until(() => endOf() >= 0);
    const text = (await this.bytes(endOf() + 4)).toString("latin1");
    return { status: Number(/^HTTP\/1\.[01] (\d{3})/.exec(text)?.[1]), text };
  }

  /** The error listener stays, so that a later error of the socket is not unhandled. */
  [Symbol.dispose](): void {
    this.#socket.off("data", this.#received).off("end", this.#closed).off("close", this.#closed);
  }

  async #until(isThere: () => boolean): Promise<void> {
    while (!isThere()) {
      if (this.#isClosed) throw new ConnectionClosedError("the connection was closed");
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
  }

  readonly #received = (chunk: Buffer): void => {
    this.#buffered = Buffer.concat([this.#buffered, chunk]);
    if (this.#buffered.length > this.#bytesMax) this.#socket.destroy();
    this.#wake();
  };

  readonly #closed = (): void => {
    this.#isClosed = true;
    this.#wake();
  };
}
