/** Opens native Bun sockets to servers. */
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
 * Opens a native Bun socket for HTTP/2. Writing to it is cheaper than writing to a `node:net` socket. If the host does
 * not answer, the promise stays pending for minutes.
 */
export function openFastSocket({ host, port, path, secure, tls }: Target, socket: SocketHandler<undefined>) {
  const secured = secure && { tls: { serverName: host, ALPNProtocols: Buffer.from("\u0002h2"), ...tls } };
  return path === undefined
    ? Bun.connect({ hostname: host, port, ...secured, socket })
    : Bun.connect({ unix: path, ...secured, socket });
}
