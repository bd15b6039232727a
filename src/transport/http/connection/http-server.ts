/**
 * A `node:http` server that is handed accepted sockets instead of listening on a port. It closes connections that time
 * out, handles pipelined requests one after the other, and sends a complete response in a single write.
 */
import { createServer, type IncomingMessage, type Server, ServerResponse } from "node:http";
import type { Duplex } from "node:stream";
import { type ConnectionDeadlines, watchConnections } from "./connection-deadlines";
import { PipelinedRequests } from "./pipelining";
import { destroyLater, lingerOnClose } from "./lingering";
import { watchForOversizedToken } from "./oversized-token";
import { paceBodies, paceReading } from "./paced-reading";
import type { WaitingAnswers } from "./waiting-answers";

/** Handles requests that switch the connection to another protocol. */
export interface Upgrades {
  /** Whether to switch protocols for this request. If false, it gets a normal HTTP/1.1 response, as HTTP allows. */
  takes(request: IncomingMessage): boolean;
  /** Takes over the connection. Must not throw. */
  take(request: IncomingMessage, socket: Duplex, head: Buffer): void;
}

interface HttpServerOptions {
  readonly headerBytesMax: number;
  /** Closes connections that are too slow or idle. */
  readonly deadlines: ConnectionDeadlines;
  /** Counts the answers that clients have not read yet. */
  readonly waiting: WaitingAnswers;
  /** Whether the body of a request is a stream, which may stay open without limit. Default: no. */
  readonly bodyIsStream?: (request: IncomingMessage) => boolean;
  /** Default: connections never switch to another protocol. */
  readonly upgrades?: Upgrades | undefined;
  /** Called when a request is refused because its bearer token exceeds `headerBytesMax`. */
  readonly oversizedToken?: (() => void) | undefined;
}

/**
 * Creates responses that send headers and body in one write. Otherwise a
 * health probe that reads only once could miss the body.
 */
function wholeResponses({ waiting, deadlines }: HttpServerOptions) {
  return class extends ServerResponse {
    /** Corks the socket, so that a chunk's size line, data and CRLF go out in one packet instead of three. */
    override write(...rest: unknown[]): boolean {
      const { socket } = this;
      socket?.cork();
      try {
        return (super.write as (...given: unknown[]) => boolean)(...rest);
      } finally {
        socket?.uncork();
      }
    }

    override end(...rest: unknown[]): this {
      const { socket } = this;
      this.cork();
      try {
        return (super.end as (...given: unknown[]) => this)(...rest);
      } finally {
        this.uncork();
        if (socket !== null && socket.writableLength > 0) {
          waiting.count(socket);
          if (deadlines.has(socket)) deadlines.set(socket, deadlines.timeouts.idleMs);
        }
      }
    }
  };
}

/** Creates the HTTP server. `serve` handles each request and must not throw. */
export function createHttpServer(
  options: HttpServerOptions,
  serve: (request: IncomingMessage, response: ServerResponse) => void,
): Server {
  const { headerBytesMax, deadlines, bodyIsStream = () => false, upgrades } = options;
  const pipeline = new PipelinedRequests();
  const latestRequests = new WeakMap<Duplex, IncomingMessage>();
  const tokenChecks = new WeakMap<Duplex, ReturnType<typeof watchForOversizedToken>>();
  const draining = new WeakSet<Duplex>();
  const server = createServer(
    {
      ServerResponse: wholeResponses(options),
      maxHeaderSize: headerBytesMax,
      // Disable the timeouts of `node:http`. `watchConnections` enforces timeouts instead, and also covers sockets that
      // this server did not accept itself.
      requestTimeout: 0,
      headersTimeout: 0,
      keepAliveTimeout: 0,
      // Do not upgrade while an earlier response is still being sent. After an upgrade Bun's HTTP server lets go of the
      // socket, so that response would miss its "drain" and "close" events.
      shouldUpgradeCallback: (request) =>
        upgrades?.takes(request) === true && !pipeline.isBusy(request.socket),
    },
    (request, response) => {
      latestRequests.set(request.socket, request);
      pipeline.take(request, response, () => {
        begun(request, response);
        serve(request, response);
      });
    },
  );
  server.on("connection", (socket: Duplex) => {
    const latest = (): IncomingMessage | undefined => latestRequests.get(socket);
    paceReading(socket);
    paceBodies(socket, latest);
    pipeline.watch(socket);
    lingerOnClose(socket, latest);
    tokenChecks.set(socket, watchForOversizedToken(socket));
  });
  const begun = watchConnections(server, deadlines, bodyIsStream);
  if (upgrades !== undefined) {
    server.on("upgrade", (request: IncomingMessage, socket: Duplex, head: Buffer) => {
      pipeline.takeConnection(socket, () => {
        deadlines.forget(socket);
        upgrades.take(request, socket, head);
      });
    });
  }
  server.on(
    "clientError",
    ({ code, rawPacket }: Error & { code?: string; rawPacket?: Buffer }, socket: Duplex) => {
      if (draining.has(socket)) return;
      const isOverflow = code === "HPE_HEADER_OVERFLOW";
      if (!isOverflow || tokenChecks.get(socket)?.(rawPacket) !== true) {
        const status = isOverflow ? "431 Request Header Fields Too Large" : "400 Bad Request";
        return pipeline.takeConnection(socket, () => refuse(socket, status));
      }
      options.oversizedToken?.();
      // The client reads the response only after it has sent the rest of its token.
      draining.add(socket);
      destroyLater(socket);
      pipeline.takeConnection(socket, () =>
        refuse(socket, "401 Unauthorized", 'WWW-Authenticate: Bearer realm="keelson"\r\n'),
      );
    },
  );
  return server;
}

/** Sends an error response and closes the connection when a request cannot be parsed. */
function refuse(socket: Duplex, status: string, headers = ""): void {
  if (!socket.writable) {
    socket.destroy();
    return;
  }
  socket.end(
    `HTTP/1.1 ${status}\r\n${headers}Content-Type: text/plain; charset=utf-8\r\nConnection: close\r\n\r\n${status}`,
  );
}
