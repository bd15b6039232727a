/**
 * A small gRPC client for tests, based on node:http2. It shows each response exactly as received, and can
 * send requests that a normal client library would not.
 */
import {
  create,
  fromBinary,
  toBinary,
  type DescMessage,
  type DescMethod,
  type DescMethodBiDiStreaming,
  type DescMethodServerStreaming,
  type DescMethodStreaming,
  type DescMethodUnary,
  type MessageInitShape,
  type MessageShape,
} from "@bufbuild/protobuf";
import { connect, constants, type ClientHttp2Session, type ClientHttp2Stream } from "node:http2";
import { refusals, type RefusalName } from "../../src/base/errors";

/** The status with which a call ended. */
export interface Status {
  readonly code: number;
  readonly text: string;
}

export type Reply<Output extends DescMessage> =
  { readonly ok: true; readonly message: MessageShape<Output> } | ({ readonly ok: false } & Status);

interface CallOptions {
  readonly metadata?: Readonly<Record<string, string>>;
  /** The deadline, which is sent as `grpc-timeout`. */
  readonly deadlineMs?: number;
  /** How long the client waits. After that the reply has code 1. */
  readonly timeoutMs?: number;
}

/** The connection broke before the server answered, so it is not known whether the request had an effect. */
export class ConnectionLost extends Error {
  constructor(
    message: string,
    /** False if the server certainly never received the request. */
    readonly sent: boolean = true,
  ) {
    super(message);
  }
}

export function methodPath(method: DescMethod): string {
  return `/${method.parent.typeName}/${method.name}`;
}

/** Encodes a gRPC frame: a flag for compression, the length, and the body. */
export function frame(body: Uint8Array, compressed = 0): Buffer {
  const framed = Buffer.allocUnsafe(body.length + 5);
  framed[0] = compressed;
  framed.writeUInt32BE(body.length, 1);
  framed.set(body, 5);
  return framed;
}

function takeFrames(chunks: Buffer, onFrame: (body: Buffer) => void): Buffer {
  let rest = chunks;
  while (rest.length >= 5) {
    const length = rest.readUInt32BE(1);
    if (rest.length < 5 + length) break;
    onFrame(rest.subarray(5, 5 + length));
    rest = rest.subarray(5 + length);
  }
  return rest;
}

function statusOf(headers: Record<string, unknown>): Status | undefined {
  const code = headers["grpc-status"];
  if (code === undefined) return undefined;
  return { code: Number(code), text: decodeURIComponent(String(headers["grpc-message"] ?? "")) };
}

/** The response to a raw request. */
interface RawReply {
  readonly httpStatus: number | undefined;
  readonly status: Status | undefined;
  readonly frames: readonly Buffer[];
  /** The HTTP/2 error code, if the stream was reset. */
  readonly reset: number | undefined;
}

/** What a client shows with every call. */
export interface Identity {
  readonly tls?: Readonly<Record<"ca" | "cert" | "key", Buffer>>;
  readonly token?: string;
  readonly acceptsAnyServer?: boolean;
}

/** A gRPC client with one HTTP/2 connection. */
export class GrpcClient {
  readonly #session: ClientHttp2Session;
  #broken = false;
  #connected = false;
  /** The last stream that the server will handle, from its GOAWAY frame. */
  #lastTaken: number | undefined;
  #reason: string | undefined;

  constructor(
    readonly url: string,
    readonly identity: Identity = {},
  ) {
    // In megabytes. The limit is high because a test may send many large requests at the same time.
    this.#session = connect(url, {
      maxSessionMemory: 1000,
      ...identity.tls,
      ...(identity.acceptsAnyServer && { rejectUnauthorized: false }),
    });
    this.#session.on("error", (error) => {
      this.#broken = true;
      this.#reason ??= String(error);
    });
    this.#session.on("connect", () => {
      this.#connected = true;
    });
    this.#session.on("goaway", (code, last, data) => {
      this.#lastTaken = Math.min(this.#lastTaken ?? last, last);
      this.#reason ??= `GOAWAY ${code} ${data === undefined ? "" : Buffer.from(data).toString()}`;
    });
    this.#session.on("close", () => {
      this.#broken = true;
    });
  }

  /** True if the server accepts no new requests on this connection. */
  get leaving(): boolean {
    return this.#broken || this.#lastTaken !== undefined;
  }

  /** Whether the server may have received what was sent on a stream. */
  #seen(stream: ClientHttp2Stream): boolean {
    if (!this.#connected || stream.id === undefined || stream.rstCode === constants.NGHTTP2_REFUSED_STREAM) {
      return false;
    }
    return this.#lastTaken === undefined || stream.id <= this.#lastTaken;
  }

  get session(): ClientHttp2Session {
    return this.#session;
  }

  close(): void {
    this.#session.destroy();
  }

  /**
   * Opens a stream with the headers of gRPC. `more` adds headers or replaces them. Throws ConnectionLost if
   * the connection accepts no new streams.
   */
  open(path: string, more: Readonly<Record<string, string | string[]>> = {}): ClientHttp2Stream {
    try {
      return this.#session.request({
        ":method": "POST",
        ":path": path,
        "content-type": "application/grpc",
        te: "trailers",
        ...(this.identity.token !== undefined && { token: this.identity.token }),
        ...more,
      });
    } catch (error) {
      throw new ConnectionLost(String(error), false);
    }
  }

  /** Sends these bytes, and returns the whole response. */
  async raw(
    path: string,
    bytes: Uint8Array,
    options: {
      headers?: Readonly<Record<string, string | string[]>>;
      halfClose?: boolean;
      timeoutMs?: number;
    } = {},
  ): Promise<RawReply> {
    const { promise, resolve, reject } = Promise.withResolvers<RawReply>();
    const stream = this.open(path, options.headers);
    let httpStatus: number | undefined;
    let status: Status | undefined;
    const frames: Buffer[] = [];
    let rest: Buffer = Buffer.alloc(0);
    const timer =
      options.timeoutMs === undefined
        ? undefined
        : setTimeout(() => stream.close(constants.NGHTTP2_CANCEL), options.timeoutMs);
    stream.on("response", (headers) => {
      httpStatus = Number(headers[":status"]);
      status = statusOf(headers) ?? status;
    });
    stream.on("trailers", (trailers) => {
      status = statusOf(trailers) ?? status;
    });
    stream.on("data", (chunk: Buffer) => {
      rest = takeFrames(rest.length === 0 ? chunk : Buffer.concat([rest, chunk]), (body) =>
        frames.push(body),
      );
    });
    stream.on("error", () => {});
    stream.on("end", () => {
      // The response is complete. If the server has not read the whole request, the stream is canceled.
      if (status !== undefined) setTimeout(() => stream.close(constants.NGHTTP2_CANCEL), 100);
    });
    stream.on("close", () => {
      clearTimeout(timer);
      if (httpStatus === undefined && this.#broken) {
        const reason = this.#reason ?? "closed by the server";
        reject(new ConnectionLost(`connection lost: ${reason}`, this.#seen(stream)));
      } else
        resolve({ httpStatus, status, frames, reset: stream.rstCode === 0 ? undefined : stream.rstCode });
    });
    // Node's HTTP/2 client ends the stream of a GET request itself. If a body were
    // written, the stream would never close.
    if (options.headers?.[":method"] !== "GET") {
      stream.write(bytes);
      if (options.halfClose !== false) stream.end();
    }
    return promise;
  }

  /**
   * Makes a unary call. Rejects with ConnectionLost if the connection breaks before the response is complete.
   */
  async unary<Input extends DescMessage, Output extends DescMessage>(
    method: DescMethodUnary<Input, Output>,
    request: MessageInitShape<Input>,
    options: CallOptions = {},
  ): Promise<Reply<Output>> {
    const body = toBinary(method.input, create(method.input, request));
    const headers: Record<string, string> = { ...options.metadata };
    if (options.deadlineMs !== undefined) headers["grpc-timeout"] = `${options.deadlineMs}m`;
    const reply = await this.raw(methodPath(method), frame(body), {
      headers,
      timeoutMs: options.timeoutMs ?? 30_000,
    });
    if (reply.status === undefined) {
      // The server may reset the stream when the deadline has passed. Client libraries
      // report this with the following text.
      if (options.deadlineMs !== undefined && reply.reset === constants.NGHTTP2_CANCEL) {
        return { ok: false, code: 4, text: "context deadline exceeded" };
      }
      throw new ConnectionLost(
        `no status: HTTP ${String(reply.httpStatus)}, reset ${String(reply.reset)}, ${reply.frames.length} frames`,
        reply.reset !== constants.NGHTTP2_REFUSED_STREAM,
      );
    }
    if (reply.status.code !== 0) return { ok: false, ...reply.status };
    const [first] = reply.frames;
    if (first === undefined || reply.frames.length !== 1) {
      throw new Error(`${method.name} was answered with ${reply.frames.length} messages and status OK`);
    }
    return { ok: true, message: fromBinary(method.output, first) };
  }

  /** Makes a unary call that must succeed. */
  async call<Input extends DescMessage, Output extends DescMessage>(
    method: DescMethodUnary<Input, Output>,
    request: MessageInitShape<Input>,
    options: CallOptions = {},
  ): Promise<MessageShape<Output>> {
    const reply = await this.unary(method, request, options);
    if (!reply.ok) throw new Error(`${method.name}: code ${reply.code}, ${reply.text}`);
    return reply.message;
  }

  /** Opens a streaming call. */
  stream<Input extends DescMessage, Output extends DescMessage>(
    method: DescMethodBiDiStreaming<Input, Output> | DescMethodServerStreaming<Input, Output>,
    options: CallOptions = {},
  ): StreamCall<Input, Output> {
    return new StreamCall(method, this.open(methodPath(method), options.metadata));
  }
}

/** The client side of a streaming call. It keeps everything that the server sends, in order. */
export class StreamCall<Input extends DescMessage, Output extends DescMessage> {
  /** Messages that `next` has not returned yet. */
  readonly received: MessageShape<Output>[] = [];
  /** The status. Undefined until the call has ended. */
  status: Status | undefined;
  /** True when the stream has closed, with or without a status. */
  closed = false;
  #rest: Buffer = Buffer.alloc(0);
  #wake: (() => void) | undefined;

  constructor(
    readonly method: DescMethodStreaming<Input, Output>,
    readonly http2Stream: ClientHttp2Stream,
  ) {
    const finish = (headers: Record<string, unknown>): void => {
      this.status = statusOf(headers) ?? this.status;
    };
    http2Stream.on("response", finish);
    http2Stream.on("trailers", finish);
    http2Stream.on("data", (chunk: Buffer) => {
      const bytes = this.#rest.length === 0 ? chunk : Buffer.concat([this.#rest, chunk]);
      this.#rest = takeFrames(bytes, (body) => this.received.push(fromBinary(method.output, body)));
      this.#notify();
    });
    http2Stream.on("error", () => {});
    http2Stream.on("close", () => {
      this.closed = true;
      this.#notify();
    });
  }

  #notify(): void {
    const wake = this.#wake;
    this.#wake = undefined;
    wake?.();
  }

  send(request: MessageInitShape<Input>): void {
    const input = this.method.input;
    this.http2Stream.write(frame(toBinary(input, create(input, request))));
  }

  halfClose(): void {
    this.http2Stream.end();
  }

  cancel(): void {
    this.http2Stream.close(constants.NGHTTP2_CANCEL);
  }

  /** Waits until something arrives. Returns false if nothing does in time. */
  async activity(timeoutMs: number): Promise<boolean> {
    if (this.closed) return false;
    const { promise, resolve } = Promise.withResolvers<boolean>();
    const timer = setTimeout(() => resolve(false), timeoutMs);
    this.#wake = () => resolve(true);
    const came = await promise;
    clearTimeout(timer);
    return came;
  }

  /** Returns the next message. Throws if none arrives in time or the stream ends before. */
  async next(timeoutMs = 5_000): Promise<MessageShape<Output>> {
    const deadline = performance.now() + timeoutMs;
    for (;;) {
      const message = this.received.shift();
      if (message !== undefined) return message;
      if (this.closed) throw new Error(`${this.method.name} ended: ${JSON.stringify(this.status)}`);
      const left = deadline - performance.now();
      if (left <= 0) throw new Error(`${this.method.name}: nothing came within ${timeoutMs} ms`);
      await this.activity(left);
    }
  }

  /** Waits for this long, and returns true if nothing arrived. */
  async silent(forMs: number): Promise<boolean> {
    await Bun.sleep(forMs);
    return this.received.length === 0 && !this.closed;
  }

  /** Waits until the call has ended, and returns its status. */
  async ended(timeoutMs = 5_000): Promise<Status | undefined> {
    const deadline = performance.now() + timeoutMs;
    while (!this.closed) {
      const left = deadline - performance.now();
      if (left <= 0) throw new Error(`${this.method.name} did not end within ${timeoutMs} ms`);
      await this.activity(left);
    }
    return this.status;
  }
}

/** Returns the status of one of etcd's errors. */
export function refusal(name: RefusalName): Status {
  const { code, text } = refusals[name];
  return { code, text };
}

/** Returns the status of a reply. For success it is code 0 with an empty text. */
export function statusOfReply(reply: Reply<DescMessage>): Status {
  return reply.ok ? { code: 0, text: "" } : { code: reply.code, text: reply.text };
}
