/** Runs an HTTP/2 client session over a native Bun socket, which loads and writes faster than one of `node:net`. */
import type { Socket } from "bun";
import type { TurnEnded } from "../../proto/http2/output";
import { openFastSocket, type Target } from "../fast-socket";
import type { ClientSocket, SocketEvents } from "./client-session";

export class NativeSocket implements ClientSocket {
  queuedBytes = 0;
  /** Bytes that were written before the socket was open, or that the kernel did not accept. */
  readonly #queue: Uint8Array[] = [];
  #socket: Socket | undefined;
  #ended: (() => void) | undefined;
  #destroyed = false;

  /** Does not connect before `listen`. `describe` turns an error into the reason for closing. */
  constructor(
    private readonly target: Target,
    private readonly describe: (error: unknown) => string,
  ) {}

  listen({ received, drained, closed }: SocketEvents): void {
    let hasReceived = false;
    const writeQueue = (): void => {
      if (this.#writeQueue()) drained();
    };
    openFastSocket(this.target, {
      open: (socket) => {
        this.#socket = socket;
        if (!this.#destroyed) writeQueue();
      },
      data: (_, chunk) => {
        hasReceived = true;
        received(chunk);
      },
      drain: writeQueue,
      close: () => closed(hasReceived ? "the server closed the connection" : this.describe(closedAtOnce())),
      error: (_, error) => closed(this.describe(error)),
    }).then(
      (socket) => this.#destroyed && socket.end(),
      (error: unknown) => closed(this.describe(error)),
    );
  }

  write(bytes: Uint8Array, length: number): boolean {
    const written = this.queuedBytes === 0 ? this.#writeNow(bytes, length) : 0;
    if (written === length) return true;
    this.#queue.push(Buffer.from(bytes.subarray(written, length)));
    this.queuedBytes += length - written;
    return false;
  }

  end(done: () => void): void {
    this.#ended = done;
    this.#writeQueue();
  }

  /** Uses a microtask, so that a request that follows a response does not wait for the events of other sockets. */
  atEndOfTurn(owner: TurnEnded): void {
    queueMicrotask(() => owner.turnEnded());
  }

  destroy(): void {
    this.#destroyed = true;
    this.#socket?.end();
  }

  #writeNow(bytes: Uint8Array, length: number): number {
    return Math.max(0, this.#socket?.write(bytes, 0, length) ?? 0);
  }

  /** Returns whether the queue is empty afterwards. */
  #writeQueue(): boolean {
    for (let first = this.#queue[0]; first !== undefined; first = this.#queue[0]) {
      const written = this.#writeNow(first, first.length);
      this.queuedBytes -= written;
      if (written < first.length) {
        this.#queue[0] = first.subarray(written);
        return false;
      }
      this.#queue.shift();
    }
    if (this.#ended !== undefined) {
      this.#socket?.shutdown();
      this.#ended();
    }
    return true;
  }
}

function closedAtOnce(): Error {
  return Object.assign(new Error("the connection was closed immediately"), { code: "ECONNRESET" });
}
