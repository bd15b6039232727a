/** Assembles the HTTP/1.1 server of a client port: the fast path for keys, Node's server and the dispatcher. */
import type { Gateway } from "../gateway/gateway";
import { webSockets } from "../gateway/web-socket";
import { KeyLane, type LaneHandler } from "../http1/key-lane";
import type { HttpServerLike } from "../listener";
import { BrowserAccess } from "./access/browser-access";
import {
  ConnectionDeadlines,
  type ConnectionTimeouts,
  timeoutsDefault,
} from "./connection/connection-deadlines";
import { Dispatcher } from "./dispatcher";
import { createHttpServer } from "./connection/http-server";
import { createPages, type PageParts } from "./monitoring/pages";
import type { PathHandler } from "./path-handler";
import { splitTarget } from "./target";
import { WaitingAnswers } from "./connection/waiting-answers";

export interface ClientHttpServerOptions extends PageParts {
  /** Called when a request is refused because its bearer token exceeds the limit for headers. */
  readonly oversizedToken?: () => void;
  /** Serves /v3/*. Absent if the gateway is disabled or `metricsOnly` is set. */
  readonly gateway?: Gateway;
  /** Serves the REST API and its explorer. Absent if `metricsOnly` is set. */
  readonly rest?: PathHandler;
  /** A fast path for simple REST requests on single keys. It bypasses Node's HTTP server. */
  readonly keys?: LaneHandler;
  /** Serves the pages below /ui. Absent if `metricsOnly` is set. */
  readonly console?: PathHandler;
  /**
   * etcd's --cors: origins whose pages may call this server; "*"
   * allows all. Default: only this server's own pages.
   */
  readonly cors?: readonly string[] | undefined;
  /**
   * etcd's --host-whitelist: Host names accepted over plain HTTP; "*" allows all. For the default, see
   * `transport/http/access/browser-access.ts`.
   */
  readonly hostWhitelist?: readonly string[] | undefined;
  /** The names of this server. They are accepted as Host names unless `hostWhitelist` is given. */
  readonly ownNames?: readonly string[];
  /** Default: 10 s for the first headers, 2 min for a body, 5 min between requests. */
  readonly timeouts?: Partial<ConnectionTimeouts>;
  /** Counts response bytes that clients have not read yet. Pass the same counter to `rest`. Default: a new counter. */
  readonly waiting?: WaitingAnswers;
}

const headerBytesMax = 64 * 1024;

/** Creates the HTTP/1.1 server. It does not listen itself: a listener passes connections to it. */
export function createClientHttpServer(options: ClientHttpServerOptions): Required<HttpServerLike> {
  const { gateway, metrics, log, metricsOnly = false } = options;
  const { waiting = new WaitingAnswers() } = options;
  const pages = createPages(options);
  const access = new BrowserAccess({
    cors: options.cors,
    hostWhitelist: options.hostWhitelist ?? (metricsOnly ? ["*"] : undefined),
    ownNames: options.ownNames ?? [],
  });

  const dispatcher = new Dispatcher({ ...options, access, pages, waiting });
  const deadlines = new ConnectionDeadlines({ ...timeoutsDefault, ...options.timeouts });
  const server = createHttpServer(
    {
      headerBytesMax,
      oversizedToken: options.oversizedToken,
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
              denial: (request) => dispatcher.denialOf(request, splitTarget(request.url ?? "")?.path),
            }),
    },
    (request, response) => dispatcher.dispatch(request, response),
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
