/** A call with one request and one answer. */
import { create, toBinary, type DescMessage, type Message } from "@bufbuild/protobuf";
import { GrpcCode, type StoreError } from "../../base/errors";
import { grpcOverheadBytes } from "../../base/limits";
import { type Answer } from "../../api/call";
import { EncodedMessage } from "../../proto/encoded-message";
import type { HandledCall } from "../../api/observer";
import type { BoundMethod } from "../../api/methods";
import { messageTooLarge } from "../../api/rpc-call";
import { remoteAddress } from "../remote-address";
import { bytesIn, jsonPieces, jsonText } from "./answer-json";
import { answerHeaders, GatewayCall, writeError, type GatewayCore } from "./call";
import { readMessage } from "./json-reader";
import { JsonScanner } from "./json-scanner";
import { writePieces } from "../http/write";

/**
 * Refuses a request whose protobuf encoding exceeds the gRPC size limit. Skips the check if the JSON text is within the
 * limit, because protobuf is almost always smaller than JSON.
 */
export function checkSize(core: GatewayCore, desc: DescMessage, message: Message, jsonBytes: number): void {
  const bytesMax = core.requestBytesMax + grpcOverheadBytes;
  if (jsonBytes <= bytesMax) return;
  const bytes = toBinary(desc, message).length;
  if (bytes > bytesMax) throw messageTooLarge(bytes, bytesMax);
}

export class UnaryGatewayCall extends GatewayCall {
  declare readonly bound: Extract<BoundMethod, { kind: "unary" }>;
  #message: Message | undefined;
  #given: Answer<DescMessage> | undefined;

  /** Details for metrics and logs. Sizes are protobuf sizes, as over gRPC, and are computed only on access. */
  protected override get handled(): HandledCall {
    const { input, output } = this.method;
    const [request, answer] = [this.#message, this.#given];
    const { socket } = this.request;
    return {
      get remote() {
        return remoteAddress(socket);
      },
      request,
      answer,
      get requestBytes() {
        return request === undefined ? 0 : toBinary(input, request).length;
      },
      get answerBytes() {
        if (answer === undefined) return 0;
        return answer instanceof EncodedMessage ? bytesIn(answer.chunks) : toBinary(output, answer).length;
      },
    };
  }

  protected override read(): void {
    const scanner = new JsonScanner();
    let found = false;
    // The body is ignored after its first JSON value, as in etcd.
    const serveFirst = (scan: () => Uint8Array | undefined): void => {
      if (found || this.over) return;
      try {
        const value = scan();
        if (value === undefined) return;
        found = true;
        this.#serve(value);
      } catch (error) {
        this.fail(error);
      }
    };
    this.request.on("data", (chunk: Buffer) =>
      serveFirst(() => {
        scanner.push(chunk);
        const value = scanner.next();
        this.hold(value?.length ?? scanner.heldBytes);
        return value;
      }),
    );
    this.request.on("end", () => serveFirst(() => scanner.end() ?? new Uint8Array(0)));
  }

  #serve(value: Uint8Array): void {
    const { input } = this.method;
    const request = value.length === 0 ? create(input) : readMessage(input, value);
    this.#message = request;
    checkSize(this.core, input, request, value.length);
    this.core.observer.received?.(this.bound.method, value.length);
    this.settled(() => this.#handle(request));
  }

  #handle(request: Message): void {
    this.admit((request as { serializable?: boolean }).serializable === true);
    const answer = this.bound.handle(request, this);
    if (answer instanceof Promise) {
      answer.then(
        (message) => this.#answer(message),
        (error: unknown) => this.fail(error),
      );
    } else {
      this.#answer(answer);
    }
  }

  #answer(answer: Answer<DescMessage>): void {
    if (this.over) return;
    this.#given = answer;
    try {
      const { output } = this.method;
      const text = jsonText(output, answer);
      if (text === undefined) {
        const bytes =
          answer instanceof EncodedMessage ? bytesIn(answer.chunks) : toBinary(output, answer).length;
        this.checkResponse(bytes);
        this.answered();
        this.response.writeHead(200, answerHeaders);
        this.#answerInPieces(jsonPieces(output, answer), bytes);
        return;
      }
      this.close(GrpcCode.ok);
      const body = Buffer.from(text);
      this.core.observer.sent?.(this.bound.method, body.length);
      this.response.writeHead(200, { ...answerHeaders, "content-length": body.length });
      this.response.end(body);
    } catch (error) {
      this.#given = undefined;
      this.fail(error);
    }
  }

  #answerInPieces(pieces: Iterable<string>, bytes: number): void {
    const release = this.holdResponse(bytes);
    writePieces(this.response, pieces)
      .then(
        () => {
          if (!this.close(GrpcCode.ok)) return;
          this.core.observer.sent?.(this.bound.method, 0);
          this.response.end();
        },
        (error: unknown) => this.fail(error),
      )
      .finally(release);
  }

  protected override writeFailure(status: StoreError): void {
    // If the response has begun, close the connection, so that the client can tell that the body is incomplete.
    if (this.response.headersSent) this.response.destroy();
    else writeError(this.response, status);
  }
}
