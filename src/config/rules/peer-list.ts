/** Decides what the items of `--peers` mean: how large the cluster is, where its members are, and whether they use TLS. */
import { isIP } from "node:net";
import { urlOf } from "../../base/net/host-url";
import { isLoopbackHost } from "../../base/net/loopback";
import type { GivenSettings } from "../given-settings";
import type { PeerItem } from "../peer-sources";
import type { PeerSource } from "../server-options";

/** A limit of the protocol, in `member/managed/protocol.ts`. */
const clusterSizeMax = 15;

/** Without `--cluster-size`, the size is the number of different addresses, provided that each stands for one member. */
export function clusterSizeOf(given: GivenSettings): number {
  const size = given.value("cluster-size");
  if (size !== undefined) return size;
  const items = given.value("peers");
  if (items.some(({ kind }) => kind === "dns" || kind === "srv"))
    given.refuse(
      "cluster-size",
      "is required with dns: or srv: in --peers, because a DNS response can be incomplete",
    );
  // The name may stand for several machines, each of which would form a cluster of one.
  if (isSingleName(items))
    given.refuse("cluster-size", "is required if --peers is a single host name; use 1 for a single member");
  return new Set(items.map(addressOf)).size;
}

/** An item without a scheme uses TLS if this member has a peer certificate. */
export function peerSourcesOf(given: GivenSettings, clusterSize: number, isSecure: boolean): PeerSource[] {
  const items = given.value("peers");
  const hasPeerTls = isSecure || given.has("peer-cert-file") || given.value("peer-auto-tls");
  const scheme = hasPeerTls ? "https" : "http";
  const isNameOfAllMembers = clusterSize > 1 && isSingleName(items);
  return items.map((item): PeerSource => {
    if (item.kind === "srv") return { ...item, scheme };
    if (item.kind !== "url") return { ...item, kind: isNameOfAllMembers ? "dns" : item.kind, scheme };
    refuseUnusableScheme(given, item, { hasPeerTls, isSecure });
    return { ...item, kind: "host" };
  });
}

/** An http URL is accepted beside a peer certificate, unless `--secure` promises that nothing is sent in plain text. */
function refuseUnusableScheme(
  given: GivenSettings,
  { scheme, host, port }: Extract<PeerItem, { kind: "url" }>,
  { hasPeerTls, isSecure }: { readonly hasPeerTls: boolean; readonly isSecure: boolean },
): void {
  const url = urlOf(scheme, host, port);
  if (scheme === "https" && !hasPeerTls)
    given.refuse("peers", `${url} requires peer TLS; set --peer-cert-file and --peer-key-file, or --secure`);
  if (scheme === "http" && isSecure)
    given.refuse("peers", `${url} does not use TLS, which --secure requires; use https://`);
}

export function warnOfRepeatedPeers(given: GivenSettings, clusterSize: number, warnings: string[]): void {
  const addresses = given.value("peers").map(addressOf);
  const repeated = new Set(addresses.filter((address, at) => addresses.indexOf(address) < at));
  const effect = given.has("cluster-size")
    ? ""
    : `, so a new cluster gets an intended size of ${clusterSize}`;
  for (const address of repeated)
    warnings.push(`--peers lists ${address} more than once${effect}; list each member once`);
}

/** Only a size that was counted from `--peers` can exceed the limit, because `--cluster-size` has it as its maximum. */
export function warnOfTooManyPeers(clusterSize: number, warnings: string[]): void {
  if (clusterSize > clusterSizeMax)
    warnings.push(
      `--peers lists ${clusterSize} members, but the limit is ${clusterSizeMax}; list fewer, or set --cluster-size`,
    );
}

function addressOf(item: PeerItem): string {
  return "port" in item ? `${isIP(item.host) === 6 ? `[${item.host}]` : item.host}:${item.port}` : item.host;
}

function isSingleName([first, ...others]: readonly PeerItem[]): boolean {
  return others.length === 0 && isIP(first!.host) === 0 && !isLoopbackHost(first!.host);
}
