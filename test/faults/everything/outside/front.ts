/** Applies a {@link Trouble} to the requests of a service that speaks HTTP or gRPC. */
import { createServer, type IncomingMessage, type ServerResponse } from "node:http";
import {
  createServer as createHttp2Server,
  type Http2ServerRequest,
  type ServerHttp2Session,
} from "node:http2";
import type { AddressInfo } from "node:net";
import type { Passage, Trouble } from "./trouble";

export interface Question {
  readonly method: string;
  /** The path and the query. */
  readonly target: string;
  readonly headers: Readonly<Record<string, string>>;
  readonly body: Buffer;
}

export interface Reply {
  readonly status: number;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body: Buffer;
  readonly trailers?: Readonly<Record<string, string>>;
}

export interface Service {
  /** Asks `passage` which changes it does not know yet. */
  answer(question: Question, passage: Passage): Promise<Reply> | Reply;
  /** The replies to failing requests, which take turns. Each has a marker. */
  readonly failures: readonly Reply[];
}

export const textReply = (status: number, text: string): Reply => ({ status, body: Buffer.from(text) });

const sliceBytes = 32 * 1024;

/** The listener for a server of `node:http` or `node:http2`. `cut` breaks the connection of a request. */
export function listenerFor(trouble: Trouble, service: Service, cut: (request: IncomingMessage) => void) {
  let failed = 0;
  async function serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { method = "", url: target = "" } = request;
    const passage = trouble.passage(`${method} ${target}`);
    const chunks: Buffer[] = [];
    await passage.carry();
    for await (const chunk of request as AsyncIterable<Buffer>) {
      chunks.push(chunk);
      await passage.carry(chunk.length);
    }
    const headers = request.headers as Question["headers"];
    const reply = passage.is("failing")
      ? service.failures[failed++ % service.failures.length]!
      : await service.answer({ method, target, headers, body: Buffer.concat(chunks) }, passage);
    // A request that is cut off has had its effect.
    const isCut = passage.is("cut off");
    const body = isCut ? reply.body.subarray(0, reply.body.length >> 1) : reply.body;
    if (isCut && body.length === 0) return cut(request);
    const length = reply.trailers === undefined && { "content-length": reply.body.length };
    response.writeHead(reply.status, { ...length, ...reply.headers });
    for (let at = 0; at < body.length; at += sliceBytes) {
      const slice = body.subarray(at, at + sliceBytes);
      await passage.carry(slice.length);
      response.write(slice);
    }
    if (isCut) return Bun.sleep(20).then(() => cut(request));
    if (reply.trailers !== undefined) response.addTrailers(reply.trailers);
    response.end();
  }
  return (request: IncomingMessage, response: ServerResponse): void => {
    // The client may be killed at any time.
    for (const side of [request, response]) side.on("error", () => {});
    serve(request, response).catch(() => cut(request));
  };
}

export class HttpFront {
  readonly origin: string;
  readonly #server;

  constructor(trouble: Trouble, service: Service) {
    const listener = listenerFor(trouble, service, ({ socket }) => void socket.destroy());
    this.#server = createServer({ requestTimeout: 0, keepAliveTimeout: 0 }, listener).listen(0, "127.0.0.1");
    this.origin = `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  close(): void {
    this.#server.closeAllConnections();
    this.#server.close();
  }
}

const hopHeaders = new Set(["host", "connection", "content-length", "transfer-encoding", "keep-alive"]);
const endToEnd = (headers: Iterable<[string, string]>): Record<string, string> =>
  Object.fromEntries([...headers].filter(([name]) => !hopHeaders.has(name)));

/** Passes a request on to the mock at `origin`. */
export async function forward(
  origin: string,
  { method, target, headers, body }: Question,
  timeoutMs?: number,
): Promise<Reply> {
  const response = await fetch(origin + target, {
    method,
    headers: endToEnd(Object.entries(headers)),
    body: body.length === 0 ? null : new Uint8Array(body),
    redirect: "manual",
    signal: timeoutMs === undefined ? null : AbortSignal.timeout(timeoutMs),
  });
  const { status } = response;
  return { status, headers: endToEnd(response.headers), body: Buffer.from(await response.arrayBuffer()) };
}

export const grpcReply = (code: number, text: string, body: Buffer = Buffer.of()): Reply => ({
  status: 200,
  headers: { "content-type": "application/grpc" },
  body,
  trailers: { "grpc-status": String(code), "grpc-message": encodeURIComponent(text) },
});

/** The length prefix of a gRPC message. */
export const prefixBytes = 5;

export class GrpcFront {
  readonly server = createHttp2Server();
  readonly #sessions = new Set<ServerHttp2Session>();

  constructor(trouble: Trouble, service: Service) {
    const cut = (request: IncomingMessage) =>
      (request as unknown as Http2ServerRequest).stream.session?.destroy();
    this.server.on("request", listenerFor(trouble, service, cut) as never);
    this.server.on("session", (session) => {
      this.#sessions.add(session);
      session.on("error", () => {}).on("close", () => this.#sessions.delete(session));
    });
  }

  close(): void {
    if (this.server.listening) this.server.close();
    for (const session of this.#sessions) session.destroy();
  }
}
