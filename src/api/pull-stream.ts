/**
 * An in-process stream through which a REST operation calls a streaming RPC. The operation pulls responses
 * one by one, and the service gets backpressure if the operation is slow.
 */
import type { DescMessage, MessageShape } from "@bufbuild/protobuf";
import { EncodedMessage } from "../proto/encoded-message";
import { type Answer, decodeAnswer, type ServerStream } from "./call";
import type { StreamMemory } from "./stream-memory";

/** When this many responses or bytes are unread, the service must wait before it sends more. */
const waitingMax = 4;
const waitingBytesMax = 1024 ** 2;

/** The size of an encoded message. Messages that are not encoded are small, and count as 0. */
function bytesOf(message: unknown): number {
  return message instanceof EncodedMessage ? message.chunks.reduce((sum, { length }) => sum + length, 0) : 0;
}

export class PullStream<Input extends DescMessage, Output extends DescMessage> implements ServerStream<
  Input,
  Output
> {
  /** Set by the consumer of this stream, which knows whether it is blocked on its client. */
  isConsumerBlocked = (): boolean => false;
  readonly #requests: MessageShape<Input>[];
  readonly #waiting: Answer<Output>[] = [];
  #waitingBytes = 0;
  #ended = false;
  #closed = false;
  #error: unknown = undefined;
  #wakeReader: (() => void) | undefined;
  /** The watch service waits in two places at once: to send events, and to read the next request. */
  readonly #senders: (() => void)[] = [];
  #wakeRequests: (() => void) | undefined;

  /**
   * `requests` are the first requests that the service receives. With `keepOpen`, {@link ask} can send more until
   * {@link close} is called. `memory` is for a stream that has no reservation for its whole lifetime.
   */
  constructor(
    private readonly output: Output,
    requests: readonly MessageShape<Input>[],
    readonly keepOpen = false,
    private readonly memory?: StreamMemory,
  ) {
    this.#requests = [...requests];
  }

  /** Starts the service's handler with this stream. */
  start(serve: (stream: this) => Promise<void>): this {
    serve(this).then(
      () => this.#end(undefined),
      (error: unknown) => this.#end(error ?? new Error("the stream failed")),
    );
    return this;
  }

  get requests(): AsyncIterable<MessageShape<Input>> {
    return this.#iterate();
  }

  async *#iterate(): AsyncIterable<MessageShape<Input>> {
    for (;;) {
      const request = this.#requests.shift();
      if (request !== undefined) {
        yield request;
        continue;
      }
      if (!this.keepOpen || this.#closed) return;
      await new Promise<void>((resolve) => (this.#wakeRequests = resolve));
    }
  }

  /** Sends one more request to the service. */
  ask(request: MessageShape<Input>): void {
    this.#requests.push(request);
    this.#wakeRequests?.();
  }

  /** Also true while the stream waits for memory, so that the member does not slow down writes for it. */
  waitsForClient(): boolean {
    return this.memory?.waiting !== undefined || this.isConsumerBlocked();
  }

  hasMemoryFor(bytes: number): boolean {
    return this.#closed || this.memory?.admits(bytes) !== false;
  }

  get #isFull(): boolean {
    return this.#waiting.length >= waitingMax || this.#waitingBytes >= waitingBytesMax;
  }

  send(message: Answer<Output>): boolean {
    if (this.#closed) return true;
    const bytes = bytesOf(message);
    this.memory?.queued(bytes);
    this.#waitingBytes += bytes;
    this.#waiting.push(message);
    this.#wakeReader?.();
    return !this.#isFull;
  }

  async drained(): Promise<void> {
    // Always waits for the next turn of the event loop. Otherwise a service that sends without
    // pause would block all other work.
    await new Promise<void>((resolve) => setImmediate(resolve));
    await this.memory?.waiting;
    while (this.#isFull && !this.#closed) {
      await new Promise<void>((resolve) => this.#senders.push(resolve));
    }
  }

  /** Returns the next message, or undefined at the end. Throws if the stream failed. */
  async next(): Promise<MessageShape<Output> | undefined> {
    for (;;) {
      const message = this.poll();
      if (message !== undefined) return message;
      if (this.#ended) {
        if (this.#error !== undefined) throw this.#error;
        return undefined;
      }
      await new Promise<void>((resolve) => (this.#wakeReader = resolve));
    }
  }

  /** Returns the next message if there is one already. Does not wait. */
  poll(): MessageShape<Output> | undefined {
    // The consumer is done with the messages that it got earlier.
    this.memory?.keepOnly(this.#waiting.length);
    const message = this.#waiting.shift();
    if (message === undefined) return undefined;
    this.#waitingBytes -= bytesOf(message);
    this.#wakeSenders();
    return decodeAnswer(this.output, message);
  }

  /** Ends the stream. The service gets no more requests, and further messages are dropped. */
  close(): void {
    this.#closed = true;
    this.memory?.close();
    this.#wakeSenders();
    this.#wakeRequests?.();
  }

  #wakeSenders(): void {
    for (const wake of this.#senders.splice(0)) wake();
  }

  #end(error: unknown): void {
    this.#ended = true;
    this.#error = error;
    this.#wakeReader?.();
  }
}
