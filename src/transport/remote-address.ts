import type { Duplex } from "node:stream";

/** Caches remote addresses. Asking the socket is slow, and impossible after the socket has closed. */
const known = new WeakMap<Duplex, string>();

/** The address of the other end of a socket, formatted as in Go. "@" when it has none. */
export function remoteAddress(socket: Duplex): string {
  let address = known.get(socket);
  if (address === undefined) known.set(socket, (address = formatRemote(socket as RemoteEnd)));
  return address;
}

export interface RemoteEnd {
  readonly remoteAddress?: string | undefined;
  readonly remotePort?: number | undefined;
}

/** Like {@link remoteAddress}, but not cached. */
export function formatRemote({ remoteAddress: address, remotePort }: RemoteEnd): string {
  if (address === undefined || address === "") return "@";
  // A dual-stack socket reports the IPv4 client 192.0.2.1 as ::ffff:192.0.2.1. Remove that prefix.
  const plain = address.replace(/^::ffff:(?=[\d.]+$)/, "");
  return plain.includes(":") ? `[${plain}]:${remotePort}` : `${plain}:${remotePort}`;
}
