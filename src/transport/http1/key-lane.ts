/**
 * A fast path for HTTP/1.1 requests on single keys. It reads simple GET, PUT and DELETE requests directly from the
 * socket and answers them. At the first other request, it permanently hands the connection and its unprocessed bytes
 * over to Node's HTTP server.
 */
import type { IncomingHttpHeaders, Server } from "node:http";
import type { Duplex } from "node:stream";
import type { Caller } from "../../api/caller";
import type { ConnectionDeadlines } from "../http/connection/connection-deadlines";
import type { WaitingAnswers } from "../http/connection/waiting-answers";
import { answerBytes, type LaneAnswer } from "./answer-bytes";
import { type HeaderBlock, headBytesMax, readHead, type RequestHead } from "./request-head";
import { remoteAddress as addressOf } from "../remote-address";

/** Requests with a larger body are left to Node's HTTP server. */
const bodyBytesMax = 64 * 1024;
/**
 * If a request head is still incomplete after this many chunks, Node's HTTP server takes over. Node parses
 * incrementally, whereas this fast path parses the whole head again for each chunk.
 */
const headPiecesMax = 4;
/**
 * Limit on buffered request bytes, summed over all connections. Above the limit, requests go to Node's HTTP server,
 * which has its own memory limit for bodies.
 */
const pendingBytesMax = 32 * 1024 * 1024;

/** A request with its whole body. */
export interface LaneRequest {
  readonly method: string;
  readonly target: string;
  readonly headers: IncomingHttpHeaders;
  readonly body: Uint8Array;
  /** Undefined for a Unix socket. */
  readonly remoteAddress: string | undefined;
  /** The address with its port. */
  readonly remote: string;
  readonly socket: Duplex;
  /** The cached caller. Set if an earlier request on this connection had identical headers and was allowed. */
  readonly caller: Caller | undefined;
  /** Remembers the caller, so that later requests of this connection with the same headers need no check. */
  admit(caller: Caller): void;
  /** Calls `listener` when the client disconnects before it has its answer. */
  onClose(listener: () => void): void;
}

export interface LaneHandler {
  /** Whether this handler can answer requests for this target. */
  takes(target: string): boolean;
  /** Answers a request. Never rejects. */
  answer(request: LaneRequest): Promise<LaneAnswer>;
}

interface KeyLaneOptions {
  readonly handler: LaneHandler;
  /** Whether a request with these headers is allowed. If not, it goes to Node's HTTP server, which sends the error. */
  readonly letsIn: (method: string, headers: IncomingHttpHeaders, encrypted: boolean) => boolean;
  /** The connections' deadlines. Must be shared with Node's HTTP server, because connections are handed over to it. */
  readonly deadlines: ConnectionDeadlines;
  /** Counts the answers that clients have not read yet. Node's HTTP server has to use the same object. */
  readonly waiting: WaitingAnswers;
  /** Called with the status of each answer. */
  readonly answered: (status: number) => void;
}

type Emitter = Pick<Server, "emit">;

/**
 * Serves connections from the listener. Hands a connection over to `server` if the fast path cannot serve a request.
 */
export class KeyLane {
  readonly deadlines: ConnectionDeadlines;
  pendingBytes = 0;

  constructor(
    readonly server: Emitter,
    readonly options: KeyLaneOptions,
  ) {
    this.deadlines = options.deadlines;
  }

  emit(_event: "connection", socket: Duplex): boolean {
    const connection = new LaneConnection(this, socket);
    connection.begin();
    return true;
  }
}

const nothing: Buffer = Buffer.alloc(0);

class LaneConnection {
  readonly #encrypted: boolean;
  readonly #remoteAddress: string | undefined;
  #remote: string | undefined;
  /** Received bytes that are not processed yet. */
  #pending = nothing;
  /** The head of the request whose body is not complete yet. */
  #head: RequestHead | undefined;
  #headPieces = 0;
  #block: HeaderBlock | undefined;
  #admittedBlock: HeaderBlock | undefined;
  #caller: Caller | undefined;
  #busy = false;
  #blocked = false;
  #closed = false;
  #leaving: (() => void)[] | undefined;
  readonly #onData = (chunk: Buffer): void => this.#receive(chunk);
  readonly #onDrain = (): void => this.#drained();
  readonly #onClose = (): void => this.#end();

  constructor(
    readonly lane: KeyLane,
    readonly socket: Duplex,
  ) {
    const { encrypted, remoteAddress } = socket as Duplex & { encrypted?: boolean; remoteAddress?: string };
    this.#encrypted = encrypted === true;
    this.#remoteAddress = remoteAddress;
  }

  begin(): void {
    const { lane, socket } = this;
    lane.deadlines.set(socket, lane.deadlines.timeouts.headersMs);
    socket.on("data", this.#onData);
    socket.on("drain", this.#onDrain);
    socket.on("close", this.#onClose);
  }

  #receive(chunk: Buffer): void {
    this.lane.pendingBytes += chunk.length;
    this.#pending = this.#pending.length === 0 ? chunk : Buffer.concat([this.#pending, chunk]);
    if (!this.#busy && !this.#blocked) this.#next();
    // Backpressure: stop reading if too much pipelined data arrives while an earlier request is being answered.
    else if (this.#pending.length > headBytesMax) this.socket.pause();
  }

  /** Answers the next request if all of it has arrived. */
  #next(): void {
    const { lane, socket } = this;
    if (this.#pending.length === 0) return;
    const bytes = this.#pending;
    let head = this.#head;
    if (head === undefined) {
      const read = readHead(bytes, this.#block);
      if (read === "incomplete" && ++this.#headPieces < headPiecesMax && lane.pendingBytes <= pendingBytesMax)
        return;
      if (read === "incomplete" || read === "unusual" || !this.#takes(read)) {
        this.#handOver();
        return;
      }
      head = read;
      this.#headPieces = 0;
      this.#block = head.block;
    }
    const end = head.end + head.block.contentLength;
    if (bytes.length < end) {
      if (lane.pendingBytes > pendingBytesMax) {
        this.#handOver();
        return;
      }
      if (this.#head === undefined) lane.deadlines.set(socket, lane.deadlines.timeouts.bodyMs);
      this.#head = head;
      return;
    }
    this.#head = undefined;
    this.#pending = bytes.length === end ? nothing : bytes.subarray(end);
    lane.pendingBytes -= end;
    this.#busy = true;
    lane.deadlines.set(socket, Infinity);
    void this.#serve(head, end === head.end ? nothing : bytes.subarray(head.end, end));
  }

  #takes({ method, target, block }: RequestHead): boolean {
    const { handler, letsIn } = this.lane.options;
    if (block.contentLength > bodyBytesMax || !handler.takes(target)) return false;
    return block === this.#admittedBlock || letsIn(method, block.headers, this.#encrypted);
  }

  async #serve({ method, target, block }: RequestHead, body: Uint8Array): Promise<void> {
    const answer = await this.lane.options.handler.answer({
      method,
      target,
      headers: block.headers,
      body,
      remoteAddress: this.#remoteAddress,
      remote: (this.#remote ??= addressOf(this.socket)),
      socket: this.socket,
      caller: this.#admittedBlock === block ? this.#caller : undefined,
      admit: (caller) => {
        this.#admittedBlock = block;
        this.#caller = caller;
      },
      onClose: (listener) => {
        if (this.#closed) listener();
        else if (this.#leaving === undefined) this.#leaving = [listener];
        else this.#leaving.push(listener);
      },
    });
    if (this.#closed) return;
    this.#leaving = undefined;
    const close = block.close || answer.headers["connection"] === "close";
    const bytes = answerBytes(answer, close);
    this.lane.options.answered(answer.status);
    this.#busy = false;
    if (close) {
      this.#forget();
      this.#hangUp(bytes);
      return;
    }
    this.#blocked = !this.socket.write(bytes);
    const { deadlines } = this.lane;
    if (this.#blocked) {
      deadlines.set(this.socket, deadlines.timeouts.idleMs);
      this.lane.options.waiting.count(this.socket);
    } else deadlines.setIdle(this.socket);
    if (!this.#blocked) this.#goOn();
  }

  /**
   * Sends the last response and half-closes the connection. If the client does not close its side in time, the
   * connection is closed anyway.
   */
  #hangUp(bytes: Uint8Array): void {
    const { lane, socket } = this;
    socket.on("error", () => socket.destroy());
    socket.on("close", () => lane.deadlines.forget(socket));
    lane.deadlines.set(socket, lane.deadlines.timeouts.idleMs);
    socket.end(bytes);
    // Reads and discards what the client still sends. Otherwise the system would reset the connection.
    socket.resume();
  }

  #drained(): void {
    if (!this.#blocked) return;
    this.#blocked = false;
    if (this.#busy) return;
    this.lane.deadlines.setIdle(this.socket);
    this.#goOn();
  }

  #goOn(): void {
    if (this.#pending.length > 0) this.#next();
    if (this.#closed || !this.socket.isPaused()) return;
    // Always resume if no request is being answered. `#pending` then holds an incomplete request, which may need more
    // than `headBytesMax` bytes because of its body.
    if (!this.#busy || this.#pending.length <= headBytesMax) this.socket.resume();
  }

  /** Hands the connection over to Node's HTTP server permanently. */
  #handOver(): void {
    const { lane, socket } = this;
    const pending = this.#pending;
    this.#forget();
    this.#closed = true;
    socket.pause();
    lane.server.emit("connection", socket);
    if (pending.length > 0) socket.unshift(pending);
    socket.resume();
  }

  /** Removes all listeners from the socket and drops its unprocessed bytes. */
  #forget(): void {
    const { lane, socket } = this;
    socket.removeListener("data", this.#onData);
    socket.removeListener("drain", this.#onDrain);
    socket.removeListener("close", this.#onClose);
    lane.deadlines.forget(socket);
    lane.pendingBytes -= this.#pending.length;
    this.#pending = nothing;
  }

  #end(): void {
    this.#closed = true;
    this.#forget();
    const leaving = this.#leaving;
    this.#leaving = undefined;
    for (const listener of leaving ?? []) listener();
  }
}
