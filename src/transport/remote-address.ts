import type { Duplex } from "node:stream";

/** Caches remote addresses. Asking the socket is slow, and impossible after the socket has closed. */
const known = new WeakMap<Duplex, string>();

/** The address of the other end of a socket, formatted as in Go. "@" when it has none. */
export function remoteAddress(socket: Duplex): string {
  let address = known.get(socket);
  if (address === undefined) known.set(socket, (address = formatted(socket)));
  return address;
}

function formatted(socket: Duplex): string {
  const { remoteAddress: address, remotePort } = socket as Duplex & {
    remoteAddress?: string;
    remotePort?: number;
  };
  if (address === undefined || address === "") return "@";
  // A dual-stack socket reports the IPv4 client 192.0.2.1 as ::ffff:192.0.2.1. Remove that prefix.
  const plain = address.replace(/^::ffff:(?=[\d.]+$)/, "");
  return plain.includes(":") ? `[${plain}]:${remotePort}` : `${plain}:${remotePort}`;
}
