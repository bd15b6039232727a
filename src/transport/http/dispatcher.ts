/** Checks each HTTP/1.1 request of a client port, and passes it to REST, the console, the gateway or a page. */
import type { IncomingMessage, ServerResponse } from "node:http";
import { basePath } from "../../api/paths";
import { refuse } from "../../base/errors";
import type { Logger } from "../../base/log";
import { keelsonVersion } from "../../base/version";
import type { Metrics } from "../../metrics/metrics";
import { writeError } from "../gateway/call";
import type { Gateway } from "../gateway/gateway";
import { isEncrypted } from "../is-encrypted";
import type { BrowserAccess, Denial } from "./access/browser-access";
import { corsHeaders } from "./access/cors";
import { type Reply, textReply } from "./monitoring/health-checks";
import type { Page } from "./monitoring/pages";
import { isPasswordConnection, passwordListenerDenial } from "./access/password-listener";
import type { PathHandler } from "./path-handler";
import { splitTarget } from "./target";
import { remoteAddress } from "../remote-address";
import type { WaitingAnswers } from "./connection/waiting-answers";

interface DispatcherParts {
  readonly metrics: Metrics;
  readonly log: Logger;
  readonly access: BrowserAccess;
  readonly waiting: WaitingAnswers;
  readonly pages: ReadonlyMap<string, Page>;
  readonly gateway?: Gateway;
  readonly rest?: PathHandler;
  readonly console?: PathHandler;
}

const notFound = textReply(404, "404 page not found");
const methodNotAllowed = textReply(405, "Method Not Allowed", { allow: "GET" });

/** The response to this server's address without a path: browsers get the console, and others a list of URLs. */
function frontPage({ headers, socket }: IncomingMessage): Reply {
  const vary = { vary: "Accept" };
  if (/\btext\/html\b/i.test(headers.accept ?? ""))
    return { status: 303, body: "", headers: { location: "/ui/", ...vary } };
  const origin = headers.host ? `${isEncrypted(socket) ? "https" : "http"}://${headers.host}` : "";
  const text = `Keelson ${keelsonVersion}, a distributed key-value store that implements the etcd v3 API.

Console        ${origin}/ui/
REST API       ${origin}${basePath}/kv/KEY
API reference  ${origin}/docs
Health         ${origin}/readyz

etcd clients, such as etcdctl, connect with gRPC.`;
  return textReply(200, text, vary);
}

export class Dispatcher {
  constructor(private readonly parts: DispatcherParts) {}

  dispatch(request: IncomingMessage, response: ServerResponse): void {
    try {
      response.on("error", () => {});
      request.on("error", () => {});
      const target = splitTarget(request.url ?? "");
      if (!this.#rejects(request, response, target?.path)) this.#route(request, response, target);
    } catch (error) {
      this.parts.log.error("a request failed unexpectedly", { error });
      this.#reply(response, textReply(500, "500 Internal Server Error", { connection: "close" }), "none");
    }
  }

  /**
   * Checks a request's Host and Origin headers. Returns why the request is refused, or undefined.
   *
   * The Host check protects browsers against DNS rebinding. Browsers send Origin with every POST and WebSocket
   * handshake. So a gateway call without Origin is not from a browser and skips the Host check, unless --host-whitelist
   * is set.
   */
  denialOf(request: IncomingMessage, path: string | undefined): Denial | undefined {
    const { access, pages } = this.parts;
    const { method = "", headers } = request;
    const unavailable = this.#needsCertificate(request, path);
    if (unavailable !== undefined) return unavailable;
    const anyHost =
      (path !== undefined && pages.get(path)?.anyHost === true) ||
      (this.#isGatewayPath(path) && (method === "POST" || headers.upgrade !== undefined));
    return access.denial(method, headers, isEncrypted(request.socket), anyHost);
  }

  #needsCertificate({ socket, url = "" }: IncomingMessage, path: string | undefined): Denial | undefined {
    if (!isPasswordConnection(socket)) return undefined;
    const { rest, console: ui } = this.parts;
    const needsLogin = !this.#isGatewayPath(path) && (rest?.owns(url) === true || ui?.owns(url) === true);
    return needsLogin ? undefined : passwordListenerDenial(path);
  }

  /**
   * Whether this is a gateway range, and too many response bytes are waiting for slow clients. REST and the console
   * refuse only the responses that turn out to be large.
   */
  #isOverloaded({ socket }: IncomingMessage, path: string | undefined): boolean {
    const isRange = this.#isGatewayPath(path) && path?.endsWith("/range") === true;
    return isRange && this.parts.waiting.isFull(remoteAddress(socket));
  }

  /** If the request must not be served, sends the error in the format of its API and returns true. */
  #rejects(request: IncomingMessage, response: ServerResponse, path: string | undefined): boolean {
    const malformed = malformation(request);
    if (malformed !== undefined) {
      request.resume();
      this.#reply(response, textReply(malformed.status, malformed.text, { connection: "close" }), "none");
      return true;
    }
    const denial = this.denialOf(request, path);
    if (denial === undefined && !this.#isOverloaded(request, path)) return false;
    const { rest } = this.parts;
    if (denial === undefined) {
      request.resume();
      this.#count("gateway", 429);
      writeError(response, refuse("overloaded"));
    } else if (rest?.reject !== undefined && rest.owns(request.url ?? "")) {
      this.#count("none", denial.status);
      void rest.reject(request, response, denial);
    } else {
      request.resume();
      this.#reply(response, textReply(denial.status, denial.text), "none");
    }
    return true;
  }

  #route(request: IncomingMessage, response: ServerResponse, target: ReturnType<typeof splitTarget>): void {
    const { gateway, rest, console: ui } = this.parts;
    const { url = "", method } = request;
    this.#allowOrigin(request, response);
    if (method === "OPTIONS") {
      request.resume();
      void this.#answerOptions(response, url, target?.path);
    } else if (rest?.owns(url) === true) {
      this.#countWhenFinished("rest", response);
      void rest.handle(request, response);
    } else if (ui?.owns(url) === true) {
      this.#countWhenFinished("ui", response);
      void ui.handle(request, response);
    } else if (target === undefined) {
      request.resume();
      this.#reply(response, textReply(400, "400 Bad Request"), "none");
    } else if (this.#isGatewayPath(target.path)) {
      this.#countWhenFinished("gateway", response);
      gateway!.handle(request, response, target.path);
    } else {
      request.resume();
      this.#answerPage(request, response, target.path, target.query);
    }
  }

  #isGatewayPath(path = ""): boolean {
    return this.parts.gateway !== undefined && (path.startsWith("/v3/") || path.startsWith("/v3beta/"));
  }

  #allowOrigin(request: IncomingMessage, response: ServerResponse): void {
    const origin = this.parts.access.allowedOrigin(request.headers.origin);
    if (origin === undefined) return;
    for (const name in corsHeaders) response.setHeader(name, corsHeaders[name]!);
    response.setHeader("access-control-allow-origin", origin.value);
    if (origin.varies) response.setHeader("vary", "Origin");
  }

  /** The methods that a path allows. Empty when the path does not exist. */
  async #methodsOf(url: string, path: string | undefined): Promise<readonly string[]> {
    const { rest, pages } = this.parts;
    if (rest?.owns(url) === true) return (await rest.methodsOf?.(url)) ?? [];
    if (this.#isGatewayPath(path)) return ["POST"];
    return path !== undefined && pages.has(path) ? ["GET"] : [];
  }

  async #answerOptions(response: ServerResponse, url: string, path: string | undefined): Promise<void> {
    const methods = await this.#methodsOf(url, path);
    const headers = methods.length > 0 ? { allow: [...methods, "OPTIONS"].join(", ") } : {};
    this.#reply(response, { status: 200, body: "", headers }, "none");
  }

  #answerPage(request: IncomingMessage, response: ServerResponse, path: string, query: string): void {
    const page = this.parts.pages.get(path);
    if (this.parts.console !== undefined && path === "/" && /^(?:GET|HEAD)$/.test(request.method!)) {
      this.#reply(response, frontPage(request), "/");
    } else if (page === undefined) {
      this.#reply(response, notFound, "none");
    } else if (request.method !== "GET" && path !== "/metrics") {
      this.#reply(response, methodNotAllowed, path);
    } else {
      page.answer(new URLSearchParams(query), request.headers).then(
        (content) => this.#reply(response, content, path),
        (error: unknown) => {
          this.parts.log.error("a page failed", { path, error });
          this.#reply(response, textReply(500, "500 Internal Server Error"), path);
        },
      );
    }
  }

  #reply(response: ServerResponse, { status, body, headers }: Reply, route: string): void {
    this.#count(route, status);
    if (response.headersSent || response.destroyed) return;
    const bytes = typeof body === "string" ? Buffer.from(body) : body;
    response.writeHead(status, { ...headers, "content-length": bytes.length });
    response.end(bytes);
  }

  #countWhenFinished(route: string, response: ServerResponse): void {
    response.on("finish", () => this.#count(route, response.statusCode));
  }

  #count(route: string, status: number): void {
    this.parts.metrics.keelson.httpRequests.of(route, String(status)).inc();
  }
}

/** The characters that Go's HTTP server allows in a Host header. */
const validHost = /^[!$%&()*+,\-.:;=['\]_~\w]*$/;

/** Why a request that the runtime has accepted is malformed, in the words of Go's HTTP server. Undefined if it is not. */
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
