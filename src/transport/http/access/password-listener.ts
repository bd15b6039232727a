/**
 * The listeners that ask for no client certificate although gRPC does (--http-client-cert-auth=false). They must not be a
 * way around certificates, so they serve only health checks, and the APIs in which every request needs a login.
 */
import type { Duplex } from "node:stream";
import type { HttpServerLike } from "../../listener";
import type { Denial } from "./browser-access";

const connections = new WeakSet<Duplex>();

/** Wraps `server` for such a listener, so that {@link isPasswordConnection} knows its connections. */
export function forPasswordListener(server: Required<HttpServerLike>): HttpServerLike {
  return {
    emit(event, socket) {
      connections.add(socket);
      return server.emit(event, socket);
    },
    closeIdle: (idleMs) => server.closeIdle(idleMs),
  };
}

export function isPasswordConnection(socket: Duplex | undefined): boolean {
  return socket !== undefined && connections.has(socket);
}

/** The paths that need no login and reveal no data. */
const publicPath = /^\/(?:health|version|(?:livez|readyz)(?:\/\w+)?)?$/;

/** Checks a path outside REST and the console. The gateway is refused, because some RPCs never need a login. */
export function passwordListenerDenial(path: string | undefined): Denial | undefined {
  if (path !== undefined && publicPath.test(path)) return undefined;
  return {
    status: 403,
    text:
      "This port serves only the console, REST and health checks, because it does not require a client certificate.\n" +
      "Use --listen-client-urls for the JSON gateway, and --listen-client-urls or --listen-metrics-urls for metrics.",
  };
}
