/** Decides where a managed member listens and what it advertises, unless flags say so. These rules use no DNS. */
import { firstLabel, urlOf } from "../../base/net/host-url";
import type { GivenSettings } from "../given-settings";
import { defaultPeerPort } from "../peer-sources";
import { type Endpoint, isLoopback, isUnspecified, type PeerSource } from "../server-options";

/** A limit of the protocol, in `member/managed/protocol.ts`. */
const peerUrlsMax = 4;

/** Clients can use all interfaces by default only with `--secure`, which gives them TLS and authentication. */
export const secureListenClientUrl = "https://0.0.0.0:2379";

/** The item of `--peers` whose host name starts with `name`, such as db-1.example.com for db-1. */
export function peerEntryOf(peers: readonly PeerSource[], name: string): PeerSource | undefined {
  return peers.find(({ kind, host }) => kind === "host" && firstLabel(host) === name.toLowerCase());
}

/**
 * The port is that of the member's own entry, or else the one that all entries share. The listener is on all interfaces,
 * unless the whole cluster is on this machine.
 */
export function defaultListenPeerUrl(peers: readonly PeerSource[], own: PeerSource | undefined): string {
  const candidates = own === undefined ? peers : [own];
  const ports = new Set(candidates.map((source) => ("port" in source ? source.port : defaultPeerPort)));
  const port = ports.size === 1 ? [...ports][0]! : defaultPeerPort;
  const { scheme, host } = candidates[0]!;
  return urlOf(scheme, peers.every(isLoopback) ? host : "0.0.0.0", port);
}

/** Port 0 changes with every start, and a Unix socket has no port. */
export function refuseUnfixedPeerPort(given: GivenSettings, listenPeer: readonly Endpoint[]): void {
  if (listenPeer.some(({ port }) => !port))
    given.refuse(
      "listen-peer-urls",
      "managed mode requires a fixed TCP port so that peers can reach this member",
    );
}

interface HostCandidates {
  readonly own: PeerSource | undefined;
  readonly givenPeerUrl: Endpoint | undefined;
  readonly peers: readonly PeerSource[];
  readonly listenPeer: readonly Endpoint[];
  readonly hostName: string;
}

/** The host that replaces a wildcard address in advertised URLs. The first rule that applies decides. */
export function advertisedHostOf({ own, givenPeerUrl, peers, listenPeer, hostName }: HostCandidates): string {
  if (own !== undefined) return own.host;
  if (givenPeerUrl !== undefined) return givenPeerUrl.host;
  return peers.every(isLoopback) ? listenPeer[0]!.host : hostName;
}

/** The member's own entry takes precedence over its listeners, because the other members connect to that address. */
export function defaultAdvertisedPeerUrls(
  own: PeerSource | undefined,
  host: string,
  listenPeer: readonly Endpoint[],
): string[] {
  return own?.kind === "host" ? [urlOf(own.scheme, own.host, own.port)] : advertisedAt(host, listenPeer);
}

/** The URLs of listeners, with `host` in place of a wildcard address. Other machines cannot use the rest. */
export function advertisedAt(host: string, listeners: readonly Endpoint[]): string[] {
  const wildcards = listeners.filter(isUnspecified);
  if (wildcards.length === 0) return listeners.map(({ url }) => url);
  return [...new Set(wildcards.map(({ scheme, port }) => urlOf(scheme, host, port!)))];
}

export function refuseTooManyPeerUrls(given: GivenSettings, advertised: readonly Endpoint[]): void {
  if (advertised.length > peerUrlsMax)
    given.refuse("initial-advertise-peer-urls", `must not have more than ${peerUrlsMax} URLs with --peers`);
}
