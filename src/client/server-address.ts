/** Derives the connection target from a server's URL. */
import { withoutBrackets } from "../base/net/loopback";
import { socketPathOf } from "../base/net/socket-url";

/** Where a server listens: host and port, or the path of a Unix socket. */
export type ServerAddress = { readonly host: string; readonly port: number } | { readonly path: string };

/** The host and port, or the socket path, of a URL. Throws if the URL is invalid. */
export function serverAddressOf(url: string): ServerAddress {
  const path = socketPathOf(url);
  if (path !== undefined) return { path };
  const { protocol, hostname, port } = new URL(url);
  const usualPort = protocol === "https:" ? 443 : 80;
  return { host: withoutBrackets(hostname), port: port === "" ? usualPort : Number(port) };
}

/** Whether a URL asks for TLS. */
export function isSecure(url: string): boolean {
  return /^(?:https|unixs):/i.test(url);
}
