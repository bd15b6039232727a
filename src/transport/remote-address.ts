import type { Socket } from "node:net";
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
  const plain = withoutIpv6Prefix(address);
  return plain.includes(":") ? `[${plain}]:${remotePort}` : `${plain}:${remotePort}`;
}

interface LocalEnd {
  readonly address: string;
  readonly port: number;
}

const knownLocal = new WeakMap<Duplex, LocalEnd>();

/** This end of a TCP socket. Undefined for a Unix socket, and if the socket closed before the first call. */
export function localAddress(socket: Duplex): LocalEnd | undefined {
  const cached = knownLocal.get(socket);
  if (cached !== undefined) return cached;
  const { localAddress: address, localPort: port } = socket as Partial<Socket>;
  if (!address || port === undefined) return undefined;
  return knownLocal.getOrInsert(socket, { address: withoutIpv6Prefix(address), port });
}

/** A dual-stack socket reports the IPv4 address 192.0.2.1 as ::ffff:192.0.2.1. */
function withoutIpv6Prefix(address: string): string {
  return address.replace(/^::ffff:(?=[\d.]+$)/, "");
}
