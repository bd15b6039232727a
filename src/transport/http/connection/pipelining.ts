/**
 * Handles the pipelined requests of a connection one at a time, so that a read sent after a write sees that write
 * (RFC 9112, section 9.3.2). A connection with too many queued requests is paused.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { type Duplex, Readable } from "node:stream";

/** When this many requests of a connection are queued, the server stops reading from the connection. */
const queuedMax = 16;
/**
 * A connection with more queued requests is closed. `paceReading` keeps the queue far shorter, so this only bounds the
 * memory on a runtime that bypasses it.
 */
const queuedLimit = 256;

interface PipelinedRequest {
  /** Absent if `begin` takes over the socket, for example for a WebSocket upgrade. */
  readonly response?: ServerResponse;
  readonly begin: () => void;
}

/** Keeps a queue of waiting requests for each connection. */
export class PipelinedRequests {
  readonly #queues = new WeakMap<Duplex, PipelinedRequest[]>();

  /** Keeps the socket paused while its queue is full. Call this after `node:http` has added its listeners. */
  watch(socket: Duplex): void {
    const hold = (): void => {
      // Use `Readable`'s pause, because after `socket.pause()` a disconnect would go unnoticed. The socket still stops
      // reading once the stream's buffer is full.
      if ((this.#queues.get(socket)?.length ?? 0) >= queuedMax) Readable.prototype.pause.call(socket);
    };
    // `node:http` may resume the socket whenever it has parsed a request, or a handler reads a body.
    socket.on("data", hold).on("resume", hold);
  }

  /** Whether a request of this connection is being answered. */
  isBusy(socket: Duplex): boolean {
    return this.#queues.has(socket);
  }

  /**
   * Calls `begin` once all earlier requests of this connection are answered.
   * Never calls it if the client disconnects before.
   */
  take({ socket }: IncomingMessage, response: ServerResponse, begin: () => void): void {
    const queue = this.#queues.get(socket);
    if (queue === undefined) {
      this.#queues.set(socket, []);
      this.#begin(socket, response, begin);
      return;
    }
    queue.push({ response, begin });
    if (queue.length > queuedLimit) socket.destroy();
  }

  /**
   * Calls `begin` once all earlier requests are answered. `begin` then owns the socket, for example to upgrade it to a
   * WebSocket. `begin` is not called if the connection ends first.
   */
  takeConnection(socket: Duplex, begin: () => void): void {
    const queue = this.#queues.get(socket);
    if (queue !== undefined) queue.push({ begin });
    else if (!socket.writableEnded) begin();
  }

  #begin(socket: Duplex, response: ServerResponse, begin: () => void): void {
    begin();
    let over = false;
    const next = (): void => {
      if (over) return;
      over = true;
      this.#next(socket);
    };
    // If the connection breaks, "close" is emitted but "finish" is not.
    response.on("finish", next);
    response.on("close", next);
  }

  #next(socket: Duplex): void {
    const queue = this.#queues.get(socket);
    const first = queue?.shift();
    // If the connection is closing, queued requests can no longer be answered, so they are dropped.
    if (first === undefined || socket.destroyed || socket.writableEnded) {
      this.#queues.delete(socket);
      return;
    }
    if (first.response === undefined) {
      this.#queues.delete(socket);
      first.begin();
      return;
    }
    if (queue!.length < queuedMax / 2 && socket.isPaused()) socket.resume();
    this.#begin(socket, first.response, first.begin);
  }
}
