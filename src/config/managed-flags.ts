/**
 * Reads the flags of managed mode. All members have the same command line, so the settings that differ between them
 * are derived from the data directory, the host name and `--peers`.
 */
import { isIP } from "node:net";
import { firstLabel, urlOf } from "../base/net/host-url";
import { isLoopbackHost } from "../base/net/loopback";
import { type FlagName, flagOf, type FlagValues } from "./flags";
import { defaultPeerPort, type PeerItem } from "./peer-sources";
import type { Endpoint, ManagedOptions, PeerSource } from "./server-options";
import { isLoopback, isUnspecified } from "./server-options";
import { BadUsage, parseSetting, type Settings } from "./settings";
import { nameOfHost, type StoredMember } from "./stored-member";

/** The limits of the protocol, in `member/managed/protocol.ts`. */
const nameCharactersMax = 253;
const peerUrlsMax = 4;
const clusterSizeMax = 15;

const needPeers = [
  "cluster-size",
  "cluster-secret-file",
  "force-new-cluster-on",
  "restore-from-file",
  "prevent-empty-start",
] as const;
const firstStartFlags = ["initial-cluster", "initial-cluster-state", "join", "discovery-srv"] as const;

/** Typed access to settings that have not been combined yet. */
class Given {
  constructor(private readonly settings: Settings) {}

  has(name: FlagName): boolean {
    return (this.settings.byFlag.get(name)?.text ?? "") !== "";
  }

  value<Name extends FlagName>(name: Name): FlagValues[Name] {
    const setting = this.settings.byFlag.get(name) ?? { text: flagOf(name).fallback ?? "", shownAs: name };
    return parseSetting(name, setting) as FlagValues[Name];
  }

  refuse(name: FlagName, problem: string): never {
    throw new BadUsage(`${this.settings.byFlag.get(name)?.shownAs ?? `--${name}`}: ${problem}`);
  }
}

/** Adds the derived settings. Without `--peers`, returns the settings unchanged. */
export function withManagedDefaults(
  settings: Settings,
  machine: { readonly hostName: string; readonly stored: StoredMember | undefined },
  warnings: string[],
): { readonly settings: Settings; readonly managed: ManagedOptions | undefined } {
  const given = new Given(settings);
  const isSecure = given.has("secure") && given.value("secure");
  if (!given.has("peers")) {
    // Commands accept these variables too, but ignoring them could start a server without the requested protection.
    if (isSecure && settings.byFlag.get("cluster-secret-file")?.shownAs === "KEELSON_CLUSTER_SECRET_FILE")
      given.refuse(
        "cluster-secret-file",
        "requires --peers (managed mode); if it is meant for commands, unset it and KEELSON_SECURE, and export KEELSON_SECRET_FILE",
      );
    for (const name of needPeers) if (given.has(name)) given.refuse(name, "requires --peers (managed mode)");
    if (isSecure) given.refuse("secure", "requires --peers and --cluster-secret-file");
    return { settings, managed: undefined };
  }
  refuseConflicts(given);
  const { stored } = machine;
  // A machine that has lost its host name is called localhost, which is no address for other machines.
  const hostName = stored && isLoopbackHost(nameOfHost(machine.hostName)) ? stored.name : machine.hostName;
  const machineName = given.has("name") ? given.value("name") : nameOfHost(hostName);
  const name = stored?.name ?? machineName;
  if (name.length > nameCharactersMax)
    given.refuse("name", `must not be longer than ${nameCharactersMax} characters with --peers`);
  const clusterSize = clusterSizeOf(given);
  const peers = sourcesOf(given, clusterSize, isSecure);
  const addresses = given.value("peers").map(addressOf);
  for (const address of new Set(addresses.filter((one, at) => addresses.indexOf(one) < at))) {
    const effect = given.has("cluster-size")
      ? ""
      : `, so a new cluster gets an intended size of ${clusterSize}`;
    warnings.push(`--peers lists ${address} more than once${effect}; list each member once`);
  }
  if (clusterSize > clusterSizeMax)
    warnings.push(
      `--peers lists ${clusterSize} members, but the limit is ${clusterSizeMax}; list fewer, or set --cluster-size`,
    );
  const byFlag = new Map(settings.byFlag);
  const derive = (flag: FlagName, text: string, shownAs: string): void => {
    if (!given.has(flag)) byFlag.set(flag, { text, shownAs });
  };
  const entryOf = (label: string) =>
    peers.find(({ kind, host }) => kind === "host" && firstLabel(host) === label.toLowerCase());
  const own = entryOf(machineName);
  derive("name", name, name === nameOfHost(machine.hostName) ? "host name" : "data directory");
  derive("listen-peer-urls", defaultListenUrl(peers, own ?? entryOf(name)), "--peers");
  if (isSecure) derive("listen-client-urls", "https://0.0.0.0:2379", "--secure");
  if (given.has("force-new-cluster-on") && [name, machineName].includes(given.value("force-new-cluster-on")))
    byFlag.set("force-new-cluster", { text: "true", shownAs: "--force-new-cluster-on" });

  const derived = new Given({ ...settings, byFlag });
  const [listenPeer, listenClient] = [derived.value("listen-peer-urls"), derived.value("listen-client-urls")];
  if (listenPeer.some(({ port }) => !port))
    given.refuse(
      "listen-peer-urls",
      "managed mode requires a fixed TCP port so that peers can reach this member",
    );
  const findsPeerUrls = !given.has("initial-advertise-peer-urls");
  const needsClientUrls = !given.has("advertise-client-urls") && listenClient.some(isUnspecified);
  const [givenPeer] = findsPeerUrls ? [] : given.value("initial-advertise-peer-urls");
  const host = own?.host ?? givenPeer?.host ?? (peers.every(isLoopback) ? listenPeer[0]!.host : hostName);
  const from = own === undefined ? "host name" : "--peers";
  const peerUrls =
    own?.kind === "host" ? [urlOf(own.scheme, own.host, own.port)] : advertisedAt(host, listenPeer);
  derive("initial-advertise-peer-urls", peerUrls.join(), from);
  if (derived.value("initial-advertise-peer-urls").length > peerUrlsMax)
    given.refuse("initial-advertise-peer-urls", `must not have more than ${peerUrlsMax} URLs with --peers`);
  if (needsClientUrls) derive("advertise-client-urls", advertisedAt(host, listenClient).join(), from);
  const findsClientUrls = findsPeerUrls && needsClientUrls;
  const secretFile = given.value("cluster-secret-file") || undefined;
  return {
    settings: { ...settings, byFlag },
    managed: {
      peers,
      clusterSize,
      secretFile,
      isSecure,
      findsPeerUrls,
      findsClientUrls,
      machineName,
      storedPeerUrl: stored?.peerUrl,
    },
  };
}

/** The URLs of listeners, with `host` in place of a wildcard address. Other machines cannot use the rest. */
export function advertisedAt(host: string, listeners: readonly Endpoint[]): string[] {
  const wildcards = listeners.filter(isUnspecified);
  if (wildcards.length === 0) return listeners.map(({ url }) => url);
  return [...new Set(wildcards.map(({ scheme, port }) => urlOf(scheme, host, port!)))];
}

export function isLocalCluster(settings: Settings): boolean {
  return new Given(settings).value("peers").every(isLoopback);
}

function refuseConflicts(given: Given): void {
  for (const name of firstStartFlags) {
    if (!given.has(name)) continue;
    given.refuse(
      name,
      "cannot be used with --peers; remove it, because managed members form and join automatically",
    );
  }
  if (given.value("force-new-cluster")) {
    given.refuse(
      "force-new-cluster",
      "with --peers, all members share one command line, and each would start its own cluster; use " +
        "--force-new-cluster-on=NAME to specify the member whose data should be kept",
    );
  }
  if (given.value("max-learners") === 0)
    given.refuse("max-learners", "must be at least 1 with --peers, because members join as learners");
}

function clusterSizeOf(given: Given): number {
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

function addressOf(item: PeerItem): string {
  return "port" in item ? `${isIP(item.host) === 6 ? `[${item.host}]` : item.host}:${item.port}` : item.host;
}

function isSingleName([first, ...others]: readonly PeerItem[]): boolean {
  return others.length === 0 && isIP(first!.host) === 0 && !isLoopbackHost(first!.host);
}

function sourcesOf(given: Given, clusterSize: number, isSecure: boolean): PeerSource[] {
  const items = given.value("peers");
  const hasTls = isSecure || given.has("peer-cert-file") || given.value("peer-auto-tls");
  const scheme = hasTls ? "https" : "http";
  return items.map((item): PeerSource => {
    if (item.kind === "srv") return { ...item, scheme };
    if (item.kind !== "url") {
      const isGroup = item.kind === "dns" || (clusterSize > 1 && isSingleName(items));
      return { ...item, kind: isGroup ? "dns" : "host", scheme };
    }
    const url = urlOf(item.scheme, item.host, item.port);
    if (item.scheme === "https" && !hasTls)
      given.refuse(
        "peers",
        `${url} requires peer TLS; set --peer-cert-file and --peer-key-file, or --secure`,
      );
    if (item.scheme === "http" && isSecure)
      given.refuse("peers", `${url} does not use TLS, which --secure requires; use https://`);
    return { ...item, kind: "host" };
  });
}

function defaultListenUrl(peers: readonly PeerSource[], own: PeerSource | undefined): string {
  const candidates = own === undefined ? peers : [own];
  const ports = new Set(candidates.map((source) => ("port" in source ? source.port : defaultPeerPort)));
  const port = ports.size === 1 ? [...ports][0]! : defaultPeerPort;
  const { scheme, host } = candidates[0]!;
  return urlOf(scheme, peers.every(isLoopback) ? host : "0.0.0.0", port);
}
