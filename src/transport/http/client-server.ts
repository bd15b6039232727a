/**
 * The HTTP/1.1 server of a client port. It serves the health, version and metrics pages and passes other
 * requests to the JSON gateway, REST or the console.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import type { Duplex } from "node:stream";
import type { Logger } from "../../base/log";
import type { Metrics } from "../../metrics/metrics";
import { refuse } from "../../base/errors";
import { writeError } from "../gateway/call";
import type { Gateway } from "../gateway/gateway";
import { BrowserAccess, type Denial } from "./browser-access";
import { KeyLane, type LaneHandler } from "../http1/key-lane";
import { webSockets } from "../gateway/web-socket";
import { textReply, type Reply } from "./health-checks";
import { ConnectionDeadlines, type ConnectionTimeouts, timeoutsDefault } from "./connection-deadlines";
import type { HealthSource } from "./health-source";
import { isEncrypted } from "../is-encrypted";
import { corsHeaders } from "./cors";
import { createHttpServer } from "./http-server";
import { createPages } from "./pages";
import { splitTarget } from "./target";
import { tooManyWaiting, WaitingAnswers } from "./waiting-answers";

export interface ClientHttpServerOptions {
  readonly health: HealthSource;
  readonly metrics: Metrics;
  readonly log: Logger;
  /** Serves /v3/*. Absent if the gateway is disabled or `metricsOnly` is set. */
  readonly gateway?: Gateway;
  /** Serves the REST API and its explorer. Absent if `metricsOnly` is set. */
  readonly rest?: RestHandler;
  /** A fast path for simple REST requests on single keys. It bypasses Node's HTTP server. */
  readonly keys?: LaneHandler;
  /** Serves the pages below /ui. Absent if `metricsOnly` is set. */
  readonly console?: RestHandler;
  /** True for --listen-metrics-urls: health and metrics only. Default false. */
  readonly metricsOnly?: boolean;
  /**
   * etcd's --cors: origins whose pages may call this server; "*"
   * allows all. Default: only this server's own pages.
   */
  readonly cors?: readonly string[] | undefined;
  /**
   * etcd's --host-whitelist: Host names accepted over plain HTTP; "*" allows all. For the default, see
   * `transport/http/browser-access.ts`.
   */
  readonly hostWhitelist?: readonly string[] | undefined;
  /** The names of this server. They are accepted as Host names unless `hostWhitelist` is given. */
  readonly ownNames?: readonly string[];
  /** How long a health check waits for a read. Default 7000, the timeout of other requests. */
  readonly healthTimeoutMs?: number;
  /** Default: 10 s for the first headers, 2 min for a body, 5 min between requests. */
  readonly timeouts?: Partial<ConnectionTimeouts>;
  /** Counts response bytes that clients have not read yet. Pass the same counter to `rest`. Default: a new counter. */
  readonly waiting?: WaitingAnswers;
}

/** Handles a group of paths, such as the REST API or the console. `target` is the request's raw path and query. */
export interface RestHandler {
  /** Whether this handler serves the request target. */
  owns(target: string): boolean;
  handle(request: IncomingMessage, response: ServerResponse): Promise<void>;
  /** Returns the HTTP methods that are allowed for the target's path. */
  methodsOf?(target: string): Promise<readonly string[]>;
  /** Answers a refused request in this handler's error format. Without this method, the answer is plain text. */
  turnAway?(request: IncomingMessage, response: ServerResponse, denial: Denial): Promise<void>;
}

const headerBytesMax = 64 * 1024;

/** Whether somebody opened this server's address in a browser, without a path. */
function isVisit({ method, headers }: IncomingMessage, path: string): boolean {
  return (
    path === "/" && (method === "GET" || method === "HEAD") && /\btext\/html\b/i.test(headers.accept ?? "")
  );
}

/** The characters that Go's HTTP server allows in a Host header. */
const validHost = /^[!$%&()*+,\-.:;=['\]_~\w]*$/;

/** Why a request is malformed, in the words of Go's HTTP server. Undefined when it is well-formed. */
function malformation(request: IncomingMessage): { status: 400 | 501; text: string } | undefined {
  const { headers, httpVersion, rawHeaders } = request;
  if (httpVersion === "0.9") return { status: 400, text: "400 Bad Request: malformed HTTP version" };
  let hosts = 0;
  for (let at = 0; at < rawHeaders.length; at += 2) if (rawHeaders[at]!.toLowerCase() === "host") hosts++;
  if (hosts > 1) return { status: 400, text: "400 Bad Request: too many Host headers" };
  if (hosts === 0 && httpVersion === "1.1")
    return { status: 400, text: "400 Bad Request: missing required Host header" };
  if (!validHost.test(headers.host ?? ""))
    return { status: 400, text: "400 Bad Request: malformed Host header" };
  const coding = headers["transfer-encoding"];
  // Only "chunked" is supported. With other transfer codings, Bun would pass on the body without decoding it.
  return coding === undefined || coding.toLowerCase() === "chunked"
    ? undefined
    : { status: 501, text: "501 Not Implemented: Unsupported transfer encoding" };
}

const notFound = textReply(404, "404 page not found");
const methodNotAllowed = textReply(405, "Method Not Allowed", { allow: "GET" });

/** Receives connections from a listener. */
interface ClientHttpServer {
  emit(event: "connection", socket: Duplex): boolean;
  /** Closes one connection that has been idle for at least this long. Returns false when there is none. */
  closeIdle(idleMs: number): boolean;
}

/** Creates the HTTP/1.1 server. It does not listen itself: a listener passes connections to it. */
export function createClientHttpServer(options: ClientHttpServerOptions): ClientHttpServer {
  const { gateway, health, metrics, log, rest, metricsOnly = false, healthTimeoutMs = 7_000 } = options;
  const { waiting = new WaitingAnswers() } = options;
  const pages = createPages({ health, metrics, log, healthTimeoutMs, metricsOnly });
  const access = new BrowserAccess({
    cors: options.cors ?? (metricsOnly ? ["*"] : undefined),
    hostWhitelist: options.hostWhitelist ?? (metricsOnly ? ["*"] : undefined),
    ownNames: options.ownNames ?? [],
  });

  const reply = (response: ServerResponse, { status, body, headers }: Reply, route: string): void => {
    metrics.keelson.httpRequests.of(route, String(status)).inc();
    if (response.headersSent || response.destroyed) return;
    const bytes = typeof body === "string" ? Buffer.from(body) : body;
    response.writeHead(status, { ...headers, "content-length": bytes.length });
    response.end(bytes);
  };

  const allowOrigin = (request: IncomingMessage, response: ServerResponse): void => {
    const origin = access.allowedOrigin(request.headers.origin);
    if (origin === undefined) return;
    for (const name in corsHeaders) response.setHeader(name, corsHeaders[name]!);
    response.setHeader("access-control-allow-origin", origin.value);
    if (origin.varies) response.setHeader("vary", "Origin");
  };

  const isGateways = (path: string): boolean =>
    gateway !== undefined && (path.startsWith("/v3/") || path.startsWith("/v3beta/"));

  /**
   * Checks a request's Host and Origin headers. Returns why the request is refused, or undefined.
   *
   * The Host check protects browsers against DNS rebinding. Browsers send Origin with every POST and WebSocket
   * handshake. So a gateway call without Origin is not from a browser and skips the Host check, unless --host-whitelist
   * is set.
   */
  const denialOf = (request: IncomingMessage, path: string | undefined): Denial | undefined => {
    const { method = "", headers } = request;
    const anyHost =
      path !== undefined &&
      (pages.get(path)?.anyHost === true ||
        (isGateways(path) && (method === "POST" || headers.upgrade !== undefined)));
    return access.denial(method, headers, isEncrypted(request.socket), anyHost);
  };

  /**
   * Refuses requests that may have a large response, while too many response bytes are waiting for slow clients.
   * Whether a response may be large is guessed from the HTTP method and the path.
   */
  const overload = ({ method, url = "" }: IncomingMessage, path: string | undefined): Denial | undefined => {
    const mayBeLarge =
      (method === "GET" && (rest?.owns(url) === true || options.console?.owns(url) === true)) ||
      (path !== undefined && isGateways(path) && path.endsWith("/range"));
    return mayBeLarge && waiting.isFull() ? { status: 429, text: tooManyWaiting.join("\n") } : undefined;
  };

  /** The methods that a path allows. Empty when the path does not exist. */
  const methodsOf = async (url: string, path: string | undefined): Promise<readonly string[]> => {
    if (rest?.owns(url) === true) return (await rest.methodsOf?.(url)) ?? [];
    if (path === undefined) return [];
    if (isGateways(path)) return ["POST"];
    return pages.has(path) ? ["GET"] : [];
  };

  const answer = (request: IncomingMessage, response: ServerResponse): void => {
    response.on("error", () => {});
    request.on("error", () => {});
    const malformed = malformation(request);
    if (malformed !== undefined) {
      request.resume();
      reply(response, textReply(malformed.status, malformed.text, { connection: "close" }), "none");
      return;
    }
    const { url = "", method } = request;
    const target = splitTarget(url);
    const denial = denialOf(request, target?.path) ?? overload(request, target?.path);
    if (denial !== undefined) {
      if (denial.status === 429 && target !== undefined && isGateways(target.path)) {
        request.resume();
        metrics.keelson.httpRequests.of("gateway", "429").inc();
        writeError(response, refuse("overloaded"));
        return;
      }
      if (rest?.turnAway !== undefined && rest.owns(url)) {
        metrics.keelson.httpRequests.of("none", String(denial.status)).inc();
        void rest.turnAway(request, response, denial);
        return;
      }
      request.resume();
      reply(response, textReply(denial.status, denial.text), "none");
      return;
    }
    allowOrigin(request, response);
    if (method === "OPTIONS") {
      request.resume();
      void methodsOf(url, target?.path).then((methods) => {
        const headers = methods.length > 0 ? { allow: [...methods, "OPTIONS"].join(", ") } : {};
        reply(response, { status: 200, body: "", headers }, "none");
      });
      return;
    }
    for (const [handler, route] of [
      [rest, "rest"],
      [options.console, "ui"],
    ] as const) {
      if (handler?.owns(url) !== true) continue;
      response.on("finish", () => metrics.keelson.httpRequests.of(route, String(response.statusCode)).inc());
      void handler.handle(request, response);
      return;
    }
    if (target === undefined) {
      request.resume();
      reply(response, textReply(400, "400 Bad Request"), "none");
      return;
    }
    const { path, query } = target;
    if (isGateways(path)) {
      response.on("finish", () =>
        metrics.keelson.httpRequests.of("gateway", String(response.statusCode)).inc(),
      );
      gateway!.handle(request, response, path);
      return;
    }
    request.resume();
    if (options.console !== undefined && isVisit(request, path)) {
      reply(response, { status: 303, body: "", headers: { location: "/ui/", vary: "Accept" } }, "/");
      return;
    }
    const page = pages.get(path);
    if (page === undefined) {
      reply(response, notFound, "none");
    } else if (method !== "GET" && path !== "/metrics") {
      reply(response, methodNotAllowed, path);
    } else {
      page.answer(new URLSearchParams(query), request.headers).then(
        (content) => reply(response, content, path),
        (error: unknown) => {
          log.error("a page failed", { path, error });
          reply(response, textReply(500, "500 Internal Server Error"), path);
        },
      );
    }
  };

  const deadlines = new ConnectionDeadlines({ ...timeoutsDefault, ...options.timeouts });
  const server = createHttpServer(
    {
      headerBytesMax,
      deadlines,
      waiting,
      bodyIsStream: (request) => {
        const path = splitTarget(request.url ?? "")?.path;
        return path !== undefined && gateway?.takesStream(path) === true;
      },
      upgrades:
        gateway === undefined
          ? undefined
          : webSockets({
              gateway,
              log,
              denial: (request) => denialOf(request, splitTarget(request.url ?? "")?.path),
            }),
    },
    (request, response) => {
      try {
        answer(request, response);
      } catch (error) {
        log.error("a request failed unexpectedly", { error });
        reply(response, textReply(500, "500 Internal Server Error", { connection: "close" }), "none");
      }
    },
  );
  // With --cors=* every response needs CORS headers. `KeyLane` does not set them, so this fast path is not used then.
  const first =
    options.keys === undefined || access.allowedOrigin(undefined) !== undefined
      ? server
      : new KeyLane(server, {
          handler: options.keys,
          letsIn: (method, headers, encrypted) => access.denial(method, headers, encrypted) === undefined,
          deadlines,
          waiting,
          answered: (status) => metrics.keelson.httpRequests.of("rest", String(status)).inc(),
        });
  return {
    emit: (event, socket) => first.emit(event, socket),
    closeIdle: (idleMs) => deadlines.closeIdle(idleMs),
  };
}
