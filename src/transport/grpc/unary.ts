/**
 * A unary call. The handler runs as soon as the first request message is complete. For speed, no promise is created if
 * the handler is synchronous.
 */
import type { DescMessage, Message } from "@bufbuild/protobuf";
import { assert } from "../../base/assert";
import { clientOf } from "../../base/byte-budget";
import { GrpcCode, StoreError } from "../../base/errors";
import { EncodedMessage } from "../../proto/encoded-message";
import { KV } from "../../proto/gen/etcd/rpc_pb";
import type { Answer, PartSender, UnaryHandler } from "../../api/call";
import { deadlineExceeded } from "../../api/rpc-call";
import { decodeRequest, encodeAnswer, type Encoded, GrpcCall } from "./call";
import { FrameReader, messageEnd, compressedFlag, prefixBytes } from "./frames";
import type { HandledCall } from "../../api/observer";

/** Smaller requests are not counted once they have arrived, so that ordinary writes cost nothing more. */
const countedRequestBytesMin = 32 * 1024;

export class UnaryCall extends GrpcCall implements HandledCall, PartSender {
  request: Message | undefined;
  requestBytes = 0;
  answer: Answer<DescMessage> | undefined;
  answerBytes = 0;
  #taken = false;
  #releaseRequest: (() => void) | undefined;
  /** Set if the response is sent in parts. `waitedMs` is the total time spent waiting for the client to read. */
  #parts: { readonly releaseMemory: () => void; waitedMs: number } | undefined;

  protected override get handled(): HandledCall {
    return this;
  }

  override onData(bytes: Uint8Array, start: number, end: number): void {
    // Everything after the first message is ignored, as in grpc-go.
    if (this.#taken || this.over) return;
    try {
      const { messageBytesMax } = this.core.settings;
      if (this.reader === undefined) {
        const last = messageEnd(bytes, start, end, messageBytesMax, this.head.gzip);
        if (last >= 0) {
          this.#take(bytes.subarray(start + prefixBytes, last), bytes[start] === compressedFlag);
          return;
        }
        this.reader = new FrameReader(messageBytesMax, this.head.gzip);
      }
      this.reader.pushSingle(bytes.subarray(start, end));
      const message = this.reader.next();
      if (message === undefined) {
        this.hold(this.reader.reservedBytes);
        return;
      }
      const { compressed } = this.reader;
      this.reader = undefined;
      this.hold(0);
      this.#take(message, compressed);
    } catch (error) {
      this.failWith(error);
    }
  }

  override onEnd(): void {
    if (this.#taken || this.over) return;
    this.fail(
      new StoreError(
        GrpcCode.unknown,
        this.reader === undefined || this.reader.heldBytes === 0 ? "EOF" : "unexpected EOF",
      ),
    );
  }

  /**
   * Releases the response's buffers for reuse, because the connection has copied them by now. The buffers of a
   * compressed response are not released: if the call has failed, gzip may still be reading them.
   */
  override onFinished(): void {
    super.onFinished();
    if (this.answer instanceof EncodedMessage && !this.head.compressesAnswers) this.answer.release?.();
  }

  /** The size of a compressed response is not known in advance. */
  get partSender(): PartSender | undefined {
    return this.method === KV.method.range && !this.head.compressesAnswers ? this : undefined;
  }

  beginParts(totalBytes: number, memoryBytes: number): void {
    if (this.over) return;
    this.checkResponse(memoryBytes);
    this.#parts = { releaseMemory: this.holdResponse(memoryBytes), waitedMs: 0 };
    this.answerBytes = totalBytes;
    this.respond();
    this.stream.beginMessage(totalBytes);
  }

  async sendPart(part: Uint8Array): Promise<void> {
    if (this.over) return;
    assert(part.length < this.stream.missingBytes, "response size exceeds its length prefix");
    const queuedAtMs = performance.now();
    this.answeredAtMs = queuedAtMs - this.#parts!.waitedMs;
    this.stream.sendPart(part);
    await new Promise<void>((resolve) => this.stream.whenQueueIsFreed(resolve));
    this.#parts!.waitedMs += performance.now() - queuedAtMs;
  }

  #sendLastPart({ chunks, bytes }: Encoded): void {
    assert(bytes === this.stream.missingBytes, "response size does not match its length prefix");
    this.core.observer.sent?.(this.row, this.answerBytes);
    for (const chunk of chunks) this.stream.sendPart(chunk);
    this.stream.finishOk();
  }

  protected override fail(status: StoreError): void {
    if (this.over || this.stream.missingBytes === 0) return super.fail(status);
    // A stopping server is about to close the connection. Clients retry after that, but not after a truncated message.
    if (this.core.stopping) return void this.close(status.code, status);
    // grpc-go reports a truncated message as "unexpected EOF", so only this line shows the cause.
    if (status.code !== GrpcCode.deadlineExceeded)
      this.core.settings.log("warn", "aborted a partially sent range response", {
        remote: this.remote,
        error: status.message,
      });
    super.fail(status);
  }

  protected override release(endedAtMs: number): void {
    super.release(endedAtMs);
    this.#releaseRequest?.();
    this.#parts?.releaseMemory();
  }

  #take(message: Uint8Array, compressed: boolean): void {
    this.#taken = true;
    if (!compressed) {
      this.#dispatch(message);
      return;
    }
    this.hold(message.length);
    this.core.gzip
      .decompress(message, this.core.settings.messageBytesMax, this)
      .then((decompressed) => {
        if (this.over) return;
        this.hold(0);
        this.#dispatch(decompressed);
      })
      .catch((error: unknown) => this.failWith(error));
  }

  #dispatch(message: Uint8Array): void {
    this.core.observer.received?.(this.row, message.length);
    this.requestBytes = message.length;
    // A write stays in memory until it is applied. Counting it makes further large requests fail while they arrive.
    if (message.length >= countedRequestBytesMin)
      this.#releaseRequest = this.core.requests.hold(clientOf("", this.remote), message.length);
    const request = decodeRequest(this.method.input, message, "error unmarshalling request");
    this.request = request;
    const settled = this.core.admission.settle(this.head);
    if (settled === undefined) this.#handle(request);
    else settled.then(() => this.#handle(request)).catch((error: unknown) => this.failWith(error));
  }

  #handle(request: Message): void {
    if (this.over) return;
    this.admit((request as { serializable?: unknown }).serializable === true);
    // Skip the handler if the deadline has passed, so that the store is not changed for a client that has given up.
    if (this.deadlineAtMs !== undefined && performance.now() >= this.deadlineAtMs) throw deadlineExceeded();
    const handle = this.bound.handle as UnaryHandler<DescMessage, DescMessage>;
    const answer = handle(request, this);
    if (answer instanceof Promise) {
      answer.then(
        (settled) => this.#answer(settled),
        (error: unknown) => this.failWith(error),
      );
    } else {
      this.#answer(answer);
    }
  }

  #answer(answer: Answer<DescMessage>): void {
    if (this.over) return;
    try {
      const encoded = encodeAnswer(this.method.output, answer);
      if (this.#parts !== undefined) {
        this.answer = answer;
        return this.#sendLastPart(encoded);
      }
      const { bytes } = encoded;
      if (!this.core.responses.fits(bytes) && this.wouldQueue(bytes)) this.checkResponse(bytes);
      this.core.observer.sent?.(this.row, bytes);
      this.connection.wrote();
      this.answer = answer;
      this.answerBytes = bytes;
      if (this.head.compressesAnswers) {
        this.compress(encoded).then(
          (compressed) => this.#send(compressed, compressedFlag),
          (error: unknown) => this.failWith(error),
        );
      } else this.#send(encoded, 0);
    } catch (error) {
      this.failWith(error);
    }
  }

  #send(encoded: Encoded, flag: number): void {
    if (this.over) return;
    this.respond();
    if (!this.sendMessage(encoded, flag)) this.answeredAtMs = performance.now();
    this.stream.finishOk();
  }
}
