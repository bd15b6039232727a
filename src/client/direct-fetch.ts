/**
 * Sends HTTP requests for the command-line tools and for a starting member. Plain `fetch` would use `http_proxy` for
 * every address, even local ones that a proxy cannot reach.
 */
import { isIP } from "node:net";

import { socketPathOf } from "../socket-url";
import { isSecure } from "./place";
import { type ClientTls, readClientTls } from "./tls";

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
  const secured = securedBy(endpoint, init, tls);
  const unix = socketPathOf(endpoint);
  const scheme = isSecure(endpoint) ? "https" : "http";
  if (unix !== undefined) return fetch(`${scheme}://localhost${path}`, { ...secured, unix });
  return fetch(endpoint.replace(/\/$/, "") + path, { ...secured, proxy: false });
}

function securedBy(endpoint: string, init: RequestInit, tls: ClientTls): RequestInit {
  if (!isSecure(endpoint)) return init;
  const secured: BunFetchRequestInit = { ...init, tls: readClientTls(tls) };
  return secured;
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
  return fetch(endpoint.replace(/\/$/, "") + path, securedBy(endpoint, init, tls));
}

/**
 * Whether the host of a URL is this machine. A client that connects to 0.0.0.0 or
 * :: also reaches this machine.
 */
function isThisMachine(host: string): boolean {
  if (isIP(host) === 4) return host.startsWith("127.") || host === "0.0.0.0";
  return /^\[::(?:1|ffff:7f[0-9a-f]{2}:[0-9a-f]+)?\]$/.test(host) || /(?:^|\.)localhost\.?$/.test(host);
}
