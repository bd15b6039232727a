/**
 * One gRPC connection to one server, with messages as bytes. A call costs a few microseconds of CPU time, so the client
 * is not the bottleneck in a benchmark.
 */
import { GrpcCode, messageOf } from "../base/errors";
import { OutputBudget } from "../proto/http2/output";
import { windowBytesMax } from "../proto/http2/protocol";
import { connectionProblem } from "./connection-problem";
import type { Target } from "./fast-socket";
import { type CallHandler, GrpcStream, type Stream } from "./grpc-stream";
import { Http2ClientSession } from "./http2/client-session";
import { NativeSocket } from "./http2/native-socket";
import { encodeLiterals, type Metadata, RequestHeaderEncoder } from "./http2/request-headers";
import type { FlagNames } from "./flag-names";

export type { CallHandler, Stream };

const connectTimeoutMs = 5000;
/** Large, because an error message in the trailers may quote a key. */
const headerListBytesMax = 1024 ** 2;
/** Large, because grpc-go may send a ping after every round trip, to estimate the bandwidth. */
const idleFramesMax = 2_000_000;
const budget = new OutputBudget(Infinity);

interface ConnectionOptions {
  /** Timeout for connecting. */
  readonly timeoutMs?: number;
  /** Aborts the connection attempt. Has no effect once connected. */
  readonly signal?: AbortSignal | undefined;
  /** The receive window of each stream. After a call is paused, the server can send at most this many more bytes. */
  readonly streamWindowBytes?: number;
  readonly userAgent?: string | undefined;
  /** Replaces the error for a server that responds in another protocol, whose advice is meant for etcd's endpoints. */
  readonly otherProtocolError?: string | undefined;
  readonly flagNames?: FlagNames | undefined;
  readonly keepAlive?: { readonly intervalMs: number; readonly timeoutMs: number } | undefined;
}

/** A call that waits until the server allows another stream. */
interface QueuedCall {
  start(): void;
  fail(reason: string): void;
}

/** `cause` is the socket's error, if there was one. */
export class ConnectFailed extends Error {
  constructor(
    authority: string,
    readonly reason: string,
    cause: unknown,
  ) {
    super(`cannot connect to ${authority}: ${reason}`, { cause });
  }
}

export class Connection {
  readonly #session: Http2ClientSession;
  readonly #authority: string;
  readonly #ready = Promise.withResolvers<void>();
  /** Created when the server's settings arrive. */
  #encoder: RequestHeaderEncoder | undefined;
  readonly #queued: QueuedCall[] = [];
  #failure: string | undefined;
  #socketError: unknown;
  #retired = false;
  #pingTimer: ReturnType<typeof setTimeout> | undefined;

  private constructor(
    private readonly target: Target,
    private readonly options: ConnectionOptions,
  ) {
    const { host, port, path, secure } = target;
    this.#authority = `${host.includes(":") ? `[${host}]` : host}:${port}`;
    const url = `${path === undefined ? "http" : "unix"}${secure ? "s" : ""}://${this.#authority}`;
    this.#session = new Http2ClientSession(
      new NativeSocket(target, (error) => {
        if (this.#failure === undefined) this.#socketError ??= error;
        return connectionProblem(error, url, options.flagNames);
      }),
      {
        budget,
        authority: this.#authority,
        streamWindowBytes: options.streamWindowBytes ?? windowBytesMax,
        headerListBytesMax,
        idleFramesMax,
        limitsChanged: () => this.#limitsChanged(),
        closed: (reason) => this.#closed(reason),
      },
    );
  }

  /** Connects, and waits for the server's SETTINGS frame. Rejects with {@link ConnectFailed}. */
  static async open(target: Target, options: ConnectionOptions = {}): Promise<Connection> {
    const connection = new Connection(target, options);
    const { timeoutMs = connectTimeoutMs, signal } = options;
    const giveUp = () => connection.close();
    signal?.addEventListener("abort", giveUp);
    const timeout = setTimeout(() => connection.#fail(`no response within ${timeoutMs} ms`), timeoutMs);
    try {
      connection.#session.start();
      await connection.#ready.promise;
      return connection;
    } catch (error) {
      throw new ConnectFailed(connection.#authority, messageOf(error), connection.#socketError);
    } finally {
      clearTimeout(timeout);
      signal?.removeEventListener("abort", giveUp);
    }
  }

  /** Makes a unary call. Copies the message. */
  call(path: string, message: Uint8Array, handler: CallHandler, metadata?: Metadata): void {
    if (this.#mayStart()) return this.#start(path, handler, metadata).send(message, true);
    const copy = new Uint8Array(message);
    this.#enqueue({
      start: () => this.#start(path, handler, metadata).send(copy, true),
      fail: (reason) => handler.end(GrpcCode.unavailable, reason, false),
    });
  }

  /** Opens a call to which more messages can be sent. */
  openStream(path: string, handler: CallHandler, metadata?: Metadata): Promise<Stream> {
    return new Promise((resolve, reject) => {
      const start = () => resolve(this.#start(path, handler, metadata));
      if (this.#mayStart()) return start();
      this.#enqueue({
        start,
        fail(reason) {
          reject(new Error(reason));
          handler.end(GrpcCode.unavailable, reason, false);
        },
      });
    });
  }

  /** Closes the connection. Open calls end with the gRPC code UNAVAILABLE. */
  close(): void {
    this.#fail("connection closed by the client");
  }

  /** Closes the connection when its calls have ended. */
  retire(): void {
    this.#retired = true;
    if (this.#session.openStreams === 0) this.close();
  }

  /** Whether new calls can be made. */
  get isUsable(): boolean {
    return this.#session.usable && !this.#retired;
  }

  #mayStart(): boolean {
    const session = this.#session;
    return session.usable && session.openStreams < session.streamsMax;
  }

  #start(path: string, handler: CallHandler, metadata?: Metadata): GrpcStream {
    const usual = this.#encoder!.encode(path);
    const block =
      metadata === undefined ? usual : Buffer.concat([usual, ...encodeLiterals(Object.entries(metadata))]);
    return new GrpcStream(this.#session, block, handler, this.#callEnded);
  }

  #enqueue(call: QueuedCall): void {
    this.#queued.push(call);
    if (!this.#session.usable) queueMicrotask(() => this.#serveQueue());
  }

  #serveQueue(): void {
    if (this.#queued.length === 0) return;
    while (this.#queued.length > 0 && this.#mayStart()) this.#queued.shift()!.start();
    if (this.#session.usable) return;
    for (const call of this.#queued.splice(0)) call.fail(this.#failure ?? "the server is going away");
  }

  readonly #callEnded = (): void => {
    // While the session closes, its reason is not known yet. `#closed` then fails the queued calls.
    if (this.#session.closed) return;
    this.#serveQueue();
    if (this.#retired) this.retire();
  };

  #limitsChanged(): void {
    if (this.#encoder === undefined) {
      this.#encoder = new RequestHeaderEncoder(
        this.#authority,
        this.target.secure,
        this.#session.serverTableBytes,
        this.options.userAgent,
      );
      this.#watchSilence();
      this.#ready.resolve();
    }
    this.#serveQueue();
  }

  /** Sends keepalive pings, but only while a call is open. Servers treat pings on an idle connection as abuse. */
  #watchSilence(pinged = false): void {
    const { keepAlive } = this.options;
    if (keepAlive === undefined) return;
    const session = this.#session;
    session.heard = false;
    const check = () => {
      if (session.heard || session.openStreams === 0) return this.#watchSilence();
      if (pinged) return this.#fail("the server stopped responding");
      session.ping();
      this.#watchSilence(true);
    };
    this.#pingTimer = setTimeout(check, pinged ? keepAlive.timeoutMs : keepAlive.intervalMs).unref();
  }

  #fail(reason: string): void {
    this.#failure ??= reason;
    this.#session.destroy(reason);
  }

  #closed(reason: string): void {
    const isOtherProtocol = this.#encoder === undefined && this.#session.heard;
    const otherProtocol = this.target.secure
      ? "the endpoint is not a gRPC server; check the port"
      : "the endpoint requires TLS or is not a gRPC server; use an https:// endpoint and its CA certificate, or check the port";
    this.#failure ??= isOtherProtocol ? (this.options.otherProtocolError ?? otherProtocol) : reason;
    clearTimeout(this.#pingTimer);
    this.#ready.reject(new Error(this.#failure));
    this.#serveQueue();
  }
}
