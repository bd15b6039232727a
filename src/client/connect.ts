/**
 * Opens `node:net` sockets to servers. For native Bun sockets see `fast-socket.ts`, which loads faster. For HTTP
 * requests see `direct-fetch.ts`.
 */
import { connect, isIP, type Socket } from "node:net";
import { connect as connectTls, type TLSSocket } from "node:tls";
import type { Place } from "./place";
import { lookup } from "./names";
import type { TlsOptions } from "./tls";

export { isSecure, type Place, placeOf } from "./place";
export type { Target } from "./fast-socket";

/**
 * Opens a socket without TLS. `localAddress` is the source address. It is ignored if it is IPv4 and the server's
 * address is IPv6, or the reverse.
 */
export function openSocket(place: Place, localAddress?: string): Socket {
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

/** Opens a TLS socket for HTTP/2. The socket is ready once it emits "secureConnect". */
export function openSecureSocket(place: Place, tls: TlsOptions, localAddress?: string): TLSSocket {
  const server =
    "path" in place
      ? { ...place, host: "localhost" }
      : { ...place, ...leavingFrom(localAddress, place.host), lookup };
  const socket = connectTls({
    ...server,
    ...(isIP(server.host) === 0 ? { servername: server.host } : {}),
    ALPNProtocols: ["h2"],
    ...tls,
  });
  socket.setNoDelay(true);
  return socket;
}
