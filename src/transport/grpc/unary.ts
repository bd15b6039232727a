/**
 * A unary call. The handler runs as soon as the first request message is complete. For speed, no promise is created if
 * the handler is synchronous.
 */
import type { DescMessage, Message } from "@bufbuild/protobuf";
import { GrpcCode, StoreError } from "../../base/errors";
import { EncodedMessage } from "../../proto/encoded-message";
import type { Answer, UnaryHandler } from "../../api/call";
import { deadlineExceeded } from "../../api/rpc-call";
import { decodeRequest, encodeAnswer, type Encoded, GrpcCall } from "./call";
import { FrameReader, messageEnd, compressedFlag, prefixBytes } from "./frames";
import type { HandledCall } from "../../api/observer";

export class UnaryCall extends GrpcCall implements HandledCall {
  request: Message | undefined;
  requestBytes = 0;
  answer: Answer<DescMessage> | undefined;
  answerBytes = 0;
  #taken = false;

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
