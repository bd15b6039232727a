/**
 * A call with a stream of answers, which are sent as one JSON object per line. If the client may send several
 * requests, the body is a sequence of JSON messages.
 */
import { create, type DescMessage, type Message, type MessageShape } from "@bufbuild/protobuf";
import { GrpcCode, refuse, type StoreError } from "../../base/errors";
import type { Answer, ServerStream } from "../../api/call";
import { WatchTurns } from "../../api/watch-turns";
import type { BoundMethod } from "../../api/methods";
import { EncodedMessage } from "../../proto/encoded-message";
import { bytesIn, jsonPieces, jsonText } from "./answer-json";
import { answerHeaders, errorLine, GatewayCall, writeError } from "./call";
import { readMessage } from "./json-reader";
import { JsonScanner } from "./json-scanner";
import { enclosed, writeSingleChunk } from "./single-chunk";
import { checkSize } from "./unary";
import { whenWritable } from "../http/write";

/** Limits on the requests queued for the handler. When either is reached, reading of the HTTP body pauses. */
const waitingRequestsMax = 32;
const waitingBytesMax = 256 * 1024;
/**
 * After an invalid request in the body, the handler has this long to answer the earlier requests. Then the stream
 * ends.
 */
const unreadableGraceMs = 250;

/** Requests that wait for the handler. The body is not read while there are too many. */
class RequestQueue<Item> implements AsyncIterable<Item> {
  /** The total size of the queued requests, in bytes of JSON. */
  bytes = 0;
  readonly #items: { readonly item: Item; readonly bytes: number }[] = [];
  #ended = false;
  #onEnd: (() => void) | undefined;
  #wake: (() => void) | undefined;

  constructor(private readonly onTaken: () => void) {}

  /** How full the queue is, as a fraction of its limits. At 1 or more, the caller should stop adding requests. */
  get share(): number {
    return Math.max(this.#items.length / waitingRequestsMax, this.bytes / waitingBytesMax);
  }

  push(item: Item, bytes: number): void {
    if (this.#ended) return;
    this.#items.push({ item, bytes });
    this.bytes += bytes;
    this.#wake?.();
  }

  /** No further requests will come. The handler still gets the waiting ones, and then `onEnd` is called. */
  end(onEnd?: () => void): void {
    if (this.#ended) return;
    this.#ended = true;
    this.#onEnd = onEnd;
    this.#wake?.();
  }

  /** Ends the queue and drops the waiting requests. */
  abort(): void {
    this.#items.length = 0;
    this.bytes = 0;
    this.end();
  }

  async *[Symbol.asyncIterator](): AsyncIterator<Item> {
    for (;;) {
      const next = this.#items.shift();
      if (next !== undefined) {
        this.bytes -= next.bytes;
        this.onTaken();
        yield next.item;
        continue;
      }
      if (this.#ended) {
        this.#onEnd?.();
        return;
      }
      await new Promise<void>((resolve) => {
        this.#wake = resolve;
      });
      this.#wake = undefined;
    }
  }
}

export class StreamGatewayCall extends GatewayCall implements ServerStream<DescMessage, DescMessage> {
  declare readonly bound: Extract<BoundMethod, { kind: "stream" }>;
  readonly #turns = new WatchTurns(this);
  readonly isGateway = true;
  readonly #queue = new RequestQueue<Message>(() => this.#resume());
  /** Responses that are queued behind the large response that is currently being written. */
  readonly #waiting: Answer<DescMessage>[] = [];
  #writing: Promise<void> | undefined;
  /** Set while only a part of a large answer has been written. */
  #isMidLine = false;
  /** The error line to be sent after the large answer that is being written. */
  #lastLine: string | undefined;
  #began = false;
  /** How many bytes of an incomplete request have arrived. */
  #openBytes = 0;
  /** The error for an invalid or oversized request in the body. Once it is set, the rest of the body is ignored. */
  #unreadable: StoreError | undefined;

  get requests(): AsyncIterable<MessageShape<DescMessage>> {
    return this.#queue;
  }

  send(message: Answer<DescMessage>): boolean {
    if (this.over) return true;
    if (!this.mayBuffer(0)) {
      this.cancelWith(refuse("streamUnread"));
      return true;
    }
    if (!this.response.headersSent) this.response.writeHead(200, answerHeaders);
    if (this.#writing !== undefined) {
      this.#waiting.push(message);
      return false;
    }
    // The connection is closed, and its "close" event will cancel the call. Until then, tell the sender to wait.
    if (this.response.destroyed) return false;
    const text = jsonText(this.method.output, message);
    if (text !== undefined) return this.#writeLine(text);
    this.#waiting.push(message);
    this.#writing = this.#writeWaiting();
    return false;
  }

  protected override release(): void {
    super.release();
    this.#turns.close();
  }

  hasMemoryFor(bytes: number): boolean {
    return this.over || this.#turns.admits(bytes);
  }

  async drained(): Promise<void> {
    if (this.#turns.waiting !== undefined) await this.#turns.waiting;
    while (!this.over) {
      if (this.#writing !== undefined) await this.#writing;
      else if (this.response.writableNeedDrain && !this.response.destroyed) await whenWritable(this.response);
      else return whenWritable(this.response);
    }
  }

  waitsForClient(): boolean {
    if (this.#turns.waiting !== undefined) return true;
    return this.response.writableNeedDrain || this.response.socket?.writableNeedDrain === true;
  }

  #writeLine(text: string): boolean {
    this.core.observer.sent?.(this.bound.method, text.length);
    return this.response.write(`{"result":${text}}\n`);
  }

  async #writeWaiting(): Promise<void> {
    try {
      for (let next = this.#waiting.shift(); next !== undefined && !this.over; next = this.#waiting.shift()) {
        const text = jsonText(this.method.output, next);
        if (text === undefined) {
          this.#isMidLine = true;
          const message = next;
          const line = () => enclosed('{"result":', jsonPieces(this.method.output, message), "}\n");
          const release = this.holdResponse(next instanceof EncodedMessage ? bytesIn(next.chunks) : 0);
          await writeSingleChunk(this.response, line).finally(release);
          this.#isMidLine = false;
          if (this.#lastLine !== undefined) this.response.end(this.#lastLine);
          this.core.observer.sent?.(this.bound.method, 0);
        } else {
          this.#writeLine(text);
        }
        await whenWritable(this.response);
      }
    } finally {
      this.#writing = undefined;
    }
  }

  protected override read(): void {
    const scanner = new JsonScanner();
    const single = this.bound.method.kind === "server_streaming";
    this.onCancel(() => this.#queue.abort());
    this.request.on("data", (chunk: Buffer) => {
      if (this.over || this.#unreadable !== undefined || (single && this.#began)) return;
      try {
        scanner.push(chunk);
        for (let value = scanner.next(); value !== undefined; value = scanner.next()) {
          this.#receive(value);
          if (single) break;
        }
        this.#openBytes = scanner.heldBytes;
        this.hold(this.#openBytes, this.#queue.bytes);
        if (this.#queue.share >= 1) this.request.pause();
      } catch (error) {
        this.#refuse(error);
      }
    });
    this.request.on("end", () => {
      if (this.over || this.#unreadable !== undefined) return;
      try {
        if (!single || !this.#began) {
          const last = scanner.end();
          if (last !== undefined) this.#receive(last);
          else if (single) this.#receive(new Uint8Array(0));
          this.#openBytes = 0;
          this.hold(0, this.#queue.bytes);
        }
        this.#queue.end();
      } catch (error) {
        this.#refuse(error);
      }
    });
    // With client streaming, start the handler now: it may send an answer before any request has arrived.
    if (!single) this.#begin();
  }

  #receive(value: Uint8Array): void {
    const { input } = this.method;
    const message = value.length === 0 ? create(input) : readMessage(input, value);
    checkSize(this.core, input, message, value.length);
    this.core.observer.received?.(this.bound.method, value.length, this);
    this.#queue.push(message, value.length);
    if (this.bound.method.kind === "server_streaming") {
      this.#queue.end();
      this.#begin();
    }
  }

  /** Handles an invalid or oversized request in the body. Earlier requests are answered before the error is sent. */
  #refuse(error: unknown): void {
    if (this.over) return;
    const status = this.statusOf(error);
    this.hold(0);
    // If the handler has not started yet, the client gets an ordinary error answer instead of a stream.
    if (!this.#began) {
      if (this.close(status.code, status)) writeError(this.response, status);
      return;
    }
    this.#unreadable = status;
    this.#queue.end(() => setTimeout(() => this.cancelWith(status), unreadableGraceMs).unref());
  }

  #resume(): void {
    if (!this.over && this.#unreadable === undefined) this.hold(this.#openBytes, this.#queue.bytes);
    if (this.#queue.share < 1 / 2 && this.request.isPaused()) this.request.resume();
  }

  #begin(): void {
    if (this.#began) return;
    this.#began = true;
    this.settled(() => this.#handle());
  }

  #handle(): void {
    try {
      this.admit(false);
    } catch (error) {
      this.fail(error);
      return;
    }
    this.bound.handle(this, this).then(
      () => this.#finish(),
      (error: unknown) => this.fail(error),
    );
  }

  async #finish(): Promise<void> {
    await this.drained();
    if (this.#unreadable !== undefined) this.fail(this.#unreadable);
    if (!this.close(GrpcCode.ok)) return;
    this.#queue.abort();
    this.response.end();
    this.request.resume();
  }

  protected override writeFailure(status: StoreError): void {
    this.#queue.abort();
    if (!this.response.headersSent) {
      writeError(this.response, status, true);
      return;
    }
    if (this.response.destroyed) return;
    const line = errorLine(status);
    if (this.#isMidLine) this.#lastLine = line;
    else this.response.end(line);
  }
}
