/**
 * Sends HTTP requests for the command-line tools and for a starting member. Plain `fetch` would use `http_proxy` for
 * every address, even local ones that a proxy cannot reach.
 */

import { userAgent } from "../base/version";
import { socketPathOf } from "../base/net/socket-url";
import { isLoopbackHost, isUnspecifiedHost } from "../base/net/loopback";
import { isSecure, serverAddressOf } from "./server-address";
import type { ClientTls } from "./tls";

/**
 * Sends a request to a member, never through a proxy. `endpoint` is its URL (http, https, unix, unixs), `path`
 * begins with "/". Rejects when a file of `tls` cannot be read.
 */
export async function fetchMember(
  endpoint: string,
  path: string,
  init: RequestInit = {},
  tls: ClientTls = {},
): Promise<Response> {
  if (isSecure(endpoint)) return fetchSecurely(endpoint, path, init, tls);
  const unix = socketPathOf(endpoint);
  if (unix !== undefined) return fetch(`http://localhost${path}`, { ...named(init), unix });
  return fetch(plainUrlOf(endpoint, path), { ...named(init), proxy: false });
}

async function fetchSecurely(
  endpoint: string,
  path: string,
  init: RequestInit,
  tls: ClientTls,
  proxy?: URL,
): Promise<Response> {
  // Loaded here, because a health check without TLS starts faster without them.
  const [{ secureFetch }, { readClientTls }] = await Promise.all([import("./secure-fetch"), import("./tls")]);
  const base = socketPathOf(endpoint) === undefined ? endpoint.replace(/\/$/, "") : "https://localhost";
  const url = new URL(base + path);
  return secureFetch(url, serverAddressOf(endpoint), named(init), readClientTls(tls), proxy);
}

/**
 * Sends a request to a local or remote server. Requests to a remote server honour `http_proxy`, `https_proxy` and
 * `no_proxy`. Requests to this machine never use a proxy.
 */
export async function fetchServer(
  endpoint: string,
  path: string,
  init: RequestInit = {},
  tls: ClientTls = {},
): Promise<Response> {
  if (socketPathOf(endpoint) !== undefined || isThisMachine(new URL(endpoint).hostname))
    return fetchMember(endpoint, path, init, tls);
  const proxy = (await import("./proxy")).proxyFor(new URL(endpoint));
  if (isSecure(endpoint)) return fetchSecurely(endpoint, path, init, tls, proxy);
  return fetch(plainUrlOf(endpoint, path), { ...named(init), proxy: proxy?.href ?? false });
}

/** Omits "user:password@", which `fetch` would send as a login. gRPC and https ignore it too. */
function plainUrlOf(endpoint: string, path: string): string {
  return endpoint.replace(/(?<=^http:\/\/)[^/]*@/i, "").replace(/\/$/, "") + path;
}

function named(init: RequestInit): RequestInit {
  return { ...init, headers: { "user-agent": userAgent, ...new Headers(init.headers).toJSON() } };
}

/** Whether a connection to this host stays on this machine. */
function isThisMachine(host: string): boolean {
  return isLoopbackHost(host) || isUnspecifiedHost(host) || /\.localhost\.?$/.test(host);
}
