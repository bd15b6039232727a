/** Opens native Bun sockets to servers. */
import type { Socket, SocketHandler } from "bun";
import { LikelyPermanent } from "./connection-problem";
import type { TlsOptions } from "./tls";

/** A server to connect to. */
export interface Target {
  readonly host: string;
  readonly port: number;
  /** An IP address of `host`. Default: the runtime resolves the name. */
  readonly address?: string;
  /** A Unix socket, used instead of host and port. */
  readonly path?: string;
  readonly secure: boolean;
  /** Used when `secure` is set. */
  readonly tls?: TlsOptions;
}

interface Handlers extends Omit<SocketHandler<undefined>, "handshake" | "error"> {
  /** Also called for a failed handshake or a rejected certificate. The handler must stop using the socket. */
  error(socket: Socket, error: Error): void;
}

/**
 * Opens a native Bun socket for HTTP/2. Writing to it is cheaper than writing to a `node:net` socket. If the host does
 * not answer, the promise stays pending for minutes. The server is verified before `data` is first called, so nothing
 * confidential may be written until then.
 */
export async function openFastSocket(target: Target, handlers: Handlers) {
  const { host, address = host, port, path, secure } = target;
  const options = secure ? await secured(target, handlers) : { socket: handlers };
  return path === undefined
    ? Bun.connect({ hostname: address, port, ...options })
    : Bun.connect({ unix: path, ...options });
}

async function secured({ host, tls = { rejectUnauthorized: true } }: Target, handlers: Handlers) {
  // Loaded here, because commands without TLS start faster without them.
  const { handshakeOptions, serverProblem } = await import("./x509/handshake");
  const { coverProtocol } = await import("./x509/key-usage");
  let isVerified = false;
  let hasReceived = false;
  const socket: SocketHandler<undefined> = {
    ...handlers,
    handshake(opened, _success, error) {
      // Other errors are the runtime's opinion of the certificate, which does not count.
      const isBroken = error !== null && /^(?:E[A-Z]+|ERR_SSL_\w+)$/.test(String(Object(error).code));
      const problem = isBroken ? error : serverProblem(opened, host, tls);
      if (problem === undefined) isVerified = true;
      else handlers.error(opened, problem);
    },
    data(opened, chunk) {
      hasReceived = true;
      if (isVerified) void handlers.data?.(opened, chunk);
    },
    close(opened, error) {
      // This is how a server rejects a client certificate. A load balancer without a backend closes earlier.
      if (isVerified && !hasReceived) {
        const message = "the connection was closed immediately after the TLS handshake";
        handlers.error(opened, Object.assign(new LikelyPermanent(message), { code: "ECONNRESET" }));
      }
      void handlers.close?.(opened, error);
    },
  };
  const ALPNProtocols = Buffer.from(
    ["h2", coverProtocol].map((name) => String.fromCodePoint(name.length) + name).join(""),
  );
  return { socket, tls: { serverName: host, ...tls, ...handshakeOptions, ALPNProtocols } };
}
