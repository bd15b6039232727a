/** A streaming gRPC call, with backpressure in both directions between the client and the handler. */
import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import { GrpcCode, refuse, StoreError } from "../../base/errors";
import { KV, Watch } from "../../proto/gen/etcd/rpc_pb";
import type { Answer, ServerStream, StreamHandler } from "../../api/call";
import { WatchTurns } from "../../api/watch-turns";
import { decodeRequest, encodeAnswer, type Encoded, GrpcCall } from "./call";
import { FrameReader, messageEnd, compressedFlag, prefixBytes } from "./frames";

/** Reading from the client pauses when the handler's request queue exceeds one of these limits. */
const queuedMessagesMax = 128;
const queuedBytesMax = 256 * 1024;
/**
 * A watch stream reports backpressure only when this much is queued. Any message above the frame size is queued until
 * the end of the turn, and that must not make its watchers fall behind.
 */
const watchAheadBytesMax = 1024 ** 2;
const watchAheadMessagesMax = 128;
/**
 * That applies only while the unread responses of all clients take less than this share of their budget. Streams that
 * wait for their clients stop earlier, so that a few dozen of them do not use up the share of clients that read.
 */
const watchAheadShareMax = { reading: 1 / 8, waiting: 1 / 32 };
/** A client counts as slow if its flow-control window is smaller than both this and the queued bytes. */
const openWindowBytesMin = 48 * 1024;

type Request = MessageShape<DescMessage>;
type Done = IteratorResult<Request, undefined>;

const ended: Done = { done: true, value: undefined };

export class StreamCall extends GrpcCall implements ServerStream<DescMessage, DescMessage> {
  readonly #turns = new WatchTurns(this);
  onlyRequest: Request | undefined;
  #started = false;
  /**
   * The call's auth token may come from a log entry that this member has not applied yet. If so, this promise resolves
   * when the member has caught up, and the handler waits for it.
   */
  #settled: Promise<void> | undefined;
  /**
   * Set while the stream is not read, because the handler is slow or a message is
   * being decompressed. Received data stays in `reader`.
   */
  #paused = false;
  /** The client ended its side of the stream while the stream was paused. */
  #endDue = false;
  /** Set when the handler gets no further requests. */
  #inputEnded = false;
  #inputError: StoreError | undefined;
  /** Set while a message is being decompressed. Later messages wait. */
  #decompressing = false;
  /** Resolves when the latest compressed response is sent. The next response awaits it, to keep their order. */
  #compressing: Promise<void> | undefined;
  #queue: { readonly request: Request; readonly bytes: number }[] = [];
  #queuedBytes = 0;
  #waiting: { resolve(result: Done): void; reject(error: unknown): void } | undefined;
  #drainWaiters: (() => void)[] = [];
  /** What has been queued for the client since the stream's queue was last empty. */
  #aheadBytes = 0;

  constructor(...args: ConstructorParameters<typeof GrpcCall>) {
    super(...args);
    this.onCancel(() => this.#endInput());
  }

  readonly requests: AsyncIterable<Request> = {
    [Symbol.asyncIterator]: () => ({
      next: () => this.#next(),
      return: () => {
        this.#endInput();
        return Promise.resolve(ended);
      },
    }),
  };

  /**
   * Runs admission control and starts the handler. For a server-streaming method, the handler starts later, when the
   * request has arrived.
   */
  begin(): void {
    try {
      this.#settled = this.core.admission.settle(this.head);
      // `#run` handles a rejection of `#settled`, but may never be called. This avoids an unhandled rejection.
      this.#settled?.catch(() => {});
      if (this.#settled === undefined) this.#admit();
      if (this.row.kind !== "server_streaming") this.#run();
    } catch (error) {
      this.failWith(error);
    }
  }

  #admit(): void {
    this.admit(false);
    if (this.method === KV.method.rangeStream) this.refuseBesideUnread(0);
  }

  override onData(bytes: Uint8Array, start: number, end: number): void {
    if (this.over || this.#inputEnded) return;
    try {
      let at = start;
      if (!this.#paused && (this.reader === undefined || this.reader.heldBytes === 0)) {
        at = this.#receiveWhole(bytes, start, end);
      }
      if (at < end && !this.over && !this.#inputEnded) {
        this.reader ??= new FrameReader(this.core.settings.messageBytesMax, this.head.gzip);
        this.reader.push(bytes.subarray(at, end));
        this.#receiveHeld();
      }
    } catch (error) {
      this.#failInput(error);
    }
  }

  override onEnd(): void {
    if (this.over) return;
    if (this.#paused) {
      this.#endDue = true;
      return;
    }
    if (this.reader !== undefined && this.reader.heldBytes > 0) {
      this.#failInput(new StoreError(GrpcCode.internal, "unexpected EOF"));
      return;
    }
    if (!this.#started) {
      this.fail(new StoreError(GrpcCode.unknown, "EOF"));
      return;
    }
    this.#endInput();
  }

  send(answer: Answer<DescMessage>): boolean {
    if (this.over) return true;
    const encoded = encodeAnswer(this.method.output, answer);
    const { bytes } = encoded;
    if (!this.mayBuffer(0) && this.wouldQueue(bytes)) {
      this.cancelWith(refuse("streamUnread"));
      return true;
    }
    this.respond();
    this.core.observer.sent?.(this.row, bytes);
    this.connection.wrote();
    if (!this.head.compressesAnswers) return this.sendMessage(encoded) || this.#staysAhead(bytes);
    const before = this.#compressing;
    const compressing = this.#sendCompressed(encoded, before).finally(() => {
      if (this.#compressing === compressing) this.#compressing = undefined;
    });
    this.#compressing = compressing;
    return false;
  }

  get unsentBytes(): number {
    return this.stream.queuedBytes;
  }

  waitsForClient(): boolean {
    if (this.#turns.waiting !== undefined) return true;
    const {
      stream,
      connection: { session },
    } = this;
    const windowBytes = Math.min(stream.sendWindow, session.sendWindow);
    return session.output.blocked || windowBytes < Math.min(stream.queuedBytes, openWindowBytesMin);
  }

  /** Counts a message that was queued. Returns true if the handler may continue to send. */
  #staysAhead(bytes: number): boolean {
    if (this.method !== Watch.method.watch) return false;
    this.#aheadBytes += Math.max(bytes, watchAheadBytesMax / watchAheadMessagesMax);
    const { total, capacity } = this.core.responses;
    const share = this.waitsForClient() ? watchAheadShareMax.waiting : watchAheadShareMax.reading;
    return this.#aheadBytes < watchAheadBytesMax && total < capacity * share;
  }

  async #sendCompressed(encoded: Encoded, before: Promise<void> | undefined): Promise<void> {
    try {
      const compressed = await this.compress(encoded);
      await before;
      if (!this.over) this.sendMessage(compressed, compressedFlag);
    } catch (error) {
      this.failWith(error);
    }
  }

  protected override release(endedAtMs: number): void {
    super.release(endedAtMs);
    this.#turns.close();
  }

  hasMemoryFor(bytes: number): boolean {
    return this.over || this.#turns.admits(bytes);
  }

  async drained(): Promise<void> {
    if (this.#turns.waiting !== undefined) await this.#turns.waiting;
    await this.#compressing;
    if (this.over || !this.stream.waiting) return;
    await new Promise<void>((resolve) => this.#drainWaiters.push(resolve));
  }

  override onDrain(): void {
    this.#aheadBytes = 0;
    if (this.#drainWaiters.length === 0) return;
    const waiting = this.#drainWaiters;
    this.#drainWaiters = [];
    for (const resolve of waiting) resolve();
  }

  #run(): void {
    this.#started = true;
    const handle = this.bound.handle as StreamHandler<DescMessage, DescMessage>;
    const running =
      this.#settled === undefined
        ? handle(this, this)
        : this.#settled.then(() => {
            this.#admit();
            return handle(this, this);
          });
    running.then(
      () => this.#finish(),
      (error: unknown) => this.failWith(error),
    );
  }

  protected override fail(status: StoreError): void {
    if (this.over) return;
    this.#endInput();
    super.fail(status);
  }

  protected override close(code: GrpcCode, error?: StoreError): boolean {
    const wasOpen = super.close(code, error);
    this.onDrain();
    return wasOpen;
  }

  #finish(): void {
    if (this.over) return;
    this.#endInput();
    if (this.#compressing !== undefined) {
      void this.#compressing.then(() => this.#finish());
      return;
    }
    this.respond();
    this.stream.finishOk();
  }

  /** Processes the complete messages in `bytes[start, end)`. Returns where the rest begins. */
  #receiveWhole(bytes: Uint8Array, start: number, end: number): number {
    const { messageBytesMax } = this.core.settings;
    let at = start;
    while (at < end && !this.#paused) {
      const last = messageEnd(bytes, at, end, messageBytesMax, this.head.gzip);
      if (last < 0) return at;
      const message = bytes.subarray(at + prefixBytes, last);
      if (bytes[at] === compressedFlag) this.#decompress(message);
      else this.#receive(message);
      // While it handled this message, the handler may have ended the call or stopped reading.
      if (this.over || this.#inputEnded) return end;
      at = last;
    }
    return at;
  }

  /** Processes the messages that `reader` has collected. */
  #receiveHeld(): void {
    const reader = this.reader;
    if (reader === undefined) return;
    while (!this.#paused) {
      const message = reader.next();
      if (message === undefined) break;
      if (reader.compressed) this.#decompress(message);
      else this.#receive(message);
      if (this.over || this.#inputEnded) return;
    }
    this.hold(reader.heldBytes + this.#queuedBytes);
  }

  /** Decompresses a message. Later messages wait until it has been processed. */
  #decompress(message: Uint8Array): void {
    this.#decompressing = true;
    this.#pause();
    this.core.gzip
      .decompress(message, this.core.settings.messageBytesMax, this)
      .then((decompressed) => {
        this.#decompressing = false;
        if (this.over || this.#inputEnded) return;
        this.#receive(decompressed);
        if (this.#queue.length < queuedMessagesMax && this.#queuedBytes < queuedBytesMax) this.#resume();
      })
      .catch((error: unknown) => this.#failInput(error));
  }

  #receive(message: Uint8Array): void {
    this.core.observer.received?.(this.row, message.length, this);
    const request = decodeRequest(this.method.input, message, "failed to unmarshal the received message");
    const single = this.row.kind === "server_streaming";
    if (this.#waiting !== undefined) {
      const { resolve } = this.#waiting;
      this.#waiting = undefined;
      resolve({ done: false, value: request });
    } else {
      this.#queue.push({ request, bytes: message.length });
      this.#queuedBytes += message.length;
      if (this.#queue.length >= queuedMessagesMax || this.#queuedBytes >= queuedBytesMax) this.#pause();
    }
    if (single) {
      this.onlyRequest = request;
      this.#inputEnded = true;
      this.#run();
    }
  }

  #next(): Promise<Done> {
    const first = this.#queue.shift();
    if (first !== undefined) {
      this.#queuedBytes -= first.bytes;
      if (!this.over) this.hold((this.reader?.heldBytes ?? 0) + this.#queuedBytes);
      if (
        this.#paused &&
        !this.#decompressing &&
        this.#queue.length < queuedMessagesMax / 2 &&
        this.#queuedBytes < queuedBytesMax / 2
      ) {
        this.#resume();
      }
      return Promise.resolve({ done: false, value: first.request });
    }
    if (this.#inputError !== undefined) return Promise.reject(this.#inputError);
    if (this.#inputEnded || this.over) return Promise.resolve(ended);
    return new Promise((resolve, reject) => {
      this.#waiting = { resolve, reject };
    });
  }

  #pause(): void {
    if (this.#paused) return;
    this.#paused = true;
    this.stream.pause();
  }

  #resume(): void {
    this.#paused = false;
    this.stream.resume();
    if (this.over || this.#inputEnded) return;
    try {
      this.#receiveHeld();
    } catch (error) {
      this.#failInput(error);
      return;
    }
    if (this.#endDue && !this.#paused) this.onEnd();
  }

  #endInput(): void {
    this.#inputEnded = true;
    const waiting = this.#waiting;
    this.#waiting = undefined;
    waiting?.resolve(ended);
    // The handler wants no more requests. Reading resumes so that the remaining input is discarded.
    if (this.#paused) this.#resume();
  }

  /** Handles an invalid message from the client: ends the call with `error`, and passes `error` to the handler. */
  #failInput(error: unknown): void {
    if (!(error instanceof StoreError)) {
      this.failWith(error);
      return;
    }
    this.#inputError = error;
    this.#queue = [];
    this.#queuedBytes = 0;
    const waiting = this.#waiting;
    this.#waiting = undefined;
    this.core.observer.streamFailed?.(this.row, "receive");
    this.cancelWith(error);
    waiting?.reject(error);
  }
}
