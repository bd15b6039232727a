/** The responses of one gRPC call, to be read with `for await`. */
import { GrpcCode, messageOf, notServingText, StoreError } from "../base/errors";
import { decodeMessage, FieldCutter } from "../proto/layout-codec";
import type { CallHandler, Stream } from "./grpc-stream";

const prefixBytes = 5;
/** Above this many unread bytes, the stream's flow control window is no longer replenished. */
const unreadBytesMax = 1024 ** 2;

export interface ResponseOptions {
  readonly typeName: string;
  readonly bytesMax: number;
  /** If true, a response is yielded as several partial messages while it arrives. This avoids buffering all of it. */
  readonly inParts: boolean;
  /** Makes the error for a call that ended without a status from the server. */
  readonly lost: (reason: string) => Error;
  readonly received?: (bytes: number) => void;
}

export class Responses<Response> implements CallHandler {
  /** The HTTP/2 stream of the call. `GrpcClient` sets it after opening the stream. */
  stream: Stream | undefined;
  receivedBytes = 0;
  /** Whether the last result of {@link next} was a part of a response, and not its last part. */
  isWithinResponse = false;
  readonly #unread: { readonly bytes: Buffer; readonly continues: boolean }[] = [];
  #unreadBytes = 0;
  readonly #cutter = new FieldCutter();
  /** `#pieces` holds the received bytes of the current length prefix or message. `#missingBytes` counts the rest. */
  #pieces: Buffer[] = [];
  #missingBytes = prefixBytes;
  #inPrefix = true;
  #ending: { readonly error?: unknown } | undefined;
  #wake: (() => void) | undefined;
  readonly raw = true;

  constructor(private readonly options: ResponseOptions) {}

  message(data: Uint8Array): void {
    this.receivedBytes += data.length;
    this.options.received?.(data.length);
    let rest = Buffer.from(data);
    while (this.#ending === undefined && (rest.length > 0 || this.#missingBytes === 0)) {
      const piece = rest.subarray(0, this.#missingBytes);
      rest = rest.subarray(piece.length);
      this.#missingBytes -= piece.length;
      if (this.options.inParts && !this.#inPrefix)
        this.#offer(this.#cutter.add(piece), this.#missingBytes > 0);
      else this.#pieces.push(piece);
      if (this.#missingBytes === 0) this.#complete(Buffer.concat(this.#pieces.splice(0)));
    }
  }

  #complete(bytes: Buffer): void {
    const { inParts, bytesMax } = this.options;
    this.#inPrefix = !this.#inPrefix;
    if (this.#inPrefix) {
      this.#missingBytes = prefixBytes;
      if (!inParts) this.#offer(bytes, false);
      return;
    }
    this.#missingBytes = bytes.readUInt32BE(1);
    if (this.#missingBytes > bytesMax) {
      const text = `grpc: received message larger than max (${this.#missingBytes} vs. ${bytesMax})`;
      this.stop(new StoreError(GrpcCode.resourceExhausted, text, false));
    }
  }

  #offer(bytes: Buffer | undefined, continues: boolean): void {
    if (bytes === undefined) return;
    this.#unread.push({ bytes, continues });
    this.#unreadBytes += bytes.length;
    if (this.#unreadBytes > unreadBytesMax) this.stream?.pause(true);
    this.#wake?.();
  }

  end(code: number, text: string, fromServer: boolean): void {
    const isWhole = this.#inPrefix && this.#missingBytes === prefixBytes && this.#cutter.isBetweenFields;
    if (!fromServer) this.stop(this.options.lost(text));
    else if (code !== GrpcCode.ok)
      this.stop(
        new StoreError(code as GrpcCode, text, !isIndefinite(code) || text.startsWith(notServingText)),
      );
    else this.stop(isWhole ? undefined : this.options.lost("the response is truncated"));
  }

  /** Ends the call. `next` still returns the responses already received, and then throws `error` if one is given. */
  stop(error?: unknown): void {
    if (this.#ending !== undefined) return;
    this.#ending = { error };
    this.stream?.cancel();
    this.#wake?.();
  }

  /** The next response, or undefined at the end. For one reader at a time. */
  async next(): Promise<Response | undefined> {
    while (this.#unread.length === 0) {
      if (this.#ending?.error !== undefined) throw this.#ending.error;
      if (this.#ending !== undefined) return undefined;
      this.stream?.pause(false);
      await new Promise<void>((resolve) => (this.#wake = resolve));
    }
    const { bytes, continues } = this.#unread.shift()!;
    this.isWithinResponse = continues;
    this.#unreadBytes -= bytes.length;
    try {
      return decodeMessage<Response>(this.options.typeName, bytes);
    } catch (error) {
      throw this.options.lost(`cannot decode the response: ${messageOf(error)}`);
    }
  }
}

function isIndefinite(code: number): boolean {
  return (
    code === GrpcCode.unavailable ||
    code === GrpcCode.deadlineExceeded ||
    code === GrpcCode.canceled ||
    code === GrpcCode.unknown
  );
}
