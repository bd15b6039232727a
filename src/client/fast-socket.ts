/** Opens sockets of Bun to servers. */
import type { SocketHandler } from "bun";
import type { TlsOptions } from "./tls";

/** A server to connect to. */
export interface Target {
  readonly host: string;
  readonly port: number;
  /** A Unix socket, used instead of host and port. */
  readonly path?: string;
  readonly secure: boolean;
  /** Used when `secure` is set. */
  readonly tls?: TlsOptions;
}

/**
 * Opens a socket of Bun for HTTP/2. A write costs less than with `node:net`. The promise of a host that does
 * not answer stays open for minutes.
 */
export function openFastSocket({ host, port, path, secure, tls }: Target, socket: SocketHandler<undefined>) {
  const secured = secure && { tls: { serverName: host, ALPNProtocols: Buffer.from("\u0002h2"), ...tls } };
  return path === undefined
    ? Bun.connect({ hostname: host, port, ...secured, socket })
    : Bun.connect({ unix: path, ...secured, socket });
}
