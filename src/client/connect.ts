/**
 * Opens `node:net` sockets to servers. For native Bun sockets see `fast-socket.ts`, which loads faster. For HTTP
 * requests see `direct-fetch.ts`.
 */
import { connect, isIP, type Socket } from "node:net";
import { connect as connectTls, type TLSSocket } from "node:tls";
import type { ServerAddress } from "./server-address";
import { lookup } from "./names";
import type { TlsOptions } from "./tls";
import { handshakeOptions, serverProblem } from "./x509/handshake";
import { coverProtocol } from "./x509/key-usage";
import type { CertificateError } from "./x509/verify";

export { isSecure, type ServerAddress, serverAddressOf } from "./server-address";
export type { Target } from "./fast-socket";

/**
 * Opens a socket without TLS. `localAddress` is the source address. It is ignored if it is IPv4 and the server's
 * address is IPv6, or the reverse.
 */
export function openSocket(place: ServerAddress, localAddress?: string): Socket {
  return connect(
    "path" in place ? place : { ...place, ...leavingFrom(localAddress, place.host), lookup, noDelay: true },
  );
}

/** Socket options that set the source address. Empty if `localAddress` and `host` have different IP versions. */
function leavingFrom(localAddress: string | undefined, host: string) {
  const family = isIP(localAddress ?? "");
  const isOther = isIP(host) !== 0 && isIP(host) !== family;
  return localAddress === undefined || isOther ? {} : { localAddress, family };
}

interface SecureSocketOptions {
  readonly localAddress?: string | undefined;
  readonly protocol?: "h2" | "http/1.1";
  /** An open connection to the server through a proxy. */
  readonly tunnel?: Socket | undefined;
  /** Replaces the "error" event for a rejected certificate. The function must close the socket. */
  readonly rejected?: (error: CertificateError) => void;
}

/**
 * Opens a TLS socket, by default for HTTP/2. Calls `verified` once the server's certificate has passed; otherwise the
 * socket emits "error". Nothing may be written before `verified` is called.
 */
export function openSecureSocket(
  place: ServerAddress,
  tls: TlsOptions,
  verified: () => void,
  { localAddress, tunnel, rejected, protocol = "h2" }: SecureSocketOptions = {},
): TLSSocket {
  const server =
    "path" in place
      ? { ...place, host: "localhost" }
      : { ...place, ...leavingFrom(localAddress, place.host), lookup };
  const socket = connectTls({
    ...server,
    ...(isIP(server.host) === 0 ? { servername: server.host } : {}),
    ALPNProtocols: [protocol, coverProtocol],
    ...tls,
    ...handshakeOptions,
    ...(tunnel && { socket: tunnel }),
  });
  socket.once("secureConnect", () => {
    const problem = serverProblem(socket, server.host, tls);
    if (problem === undefined) verified();
    else if (rejected === undefined) socket.destroy(problem);
    else rejected(problem);
  });
  socket.setNoDelay(true);
  return socket;
}
