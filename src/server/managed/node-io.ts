/** Connects the protocol of managed mode to the real network, DNS and disk. */
import { hostname, networkInterfaces } from "node:os";
import { currentAddresses, currentServiceRecords, sourceAddressFor } from "../../client/names";
import type { ManagedOptions, ServerOptions } from "../../config/server-options";
import { systemClock, systemRng } from "../../base/system";
import { firstRevisions, refound } from "../../bootstrap/first-state";
import type { NodeIo, NodeOptions } from "../../bootstrap/managed/io";
import { isPartialList, PeerDiscovery } from "../../bootstrap/managed/peer-discovery";
import { lacksMasterKey } from "../../bootstrap/missing-key";
import type { DialOptions } from "../../transport/peer/dial";
import { sendManagedRequest } from "../../transport/peer/managed-requests";
import type { SecretGate } from "../../transport/peer/secret-gate";
import { peerDialTls } from "../../transport/tls/security";
import type { ServerHost } from "../server";

/** Longer than DNS usually takes to list a member that has just started. */
const dnsSettleMs = 5_000;

export function discoveryOf(options: ServerOptions, managed: ManagedOptions): PeerDiscovery {
  return new PeerDiscovery(options, managed, {
    service: currentServiceRecords,
    addresses: async (host) => (await currentAddresses(host)).map(({ address }) => address),
    sourceAddressFor,
    localAddresses: () =>
      Object.values(networkInterfaces()).flatMap((found = []) => found.map(({ address }) => address)),
  });
}

export function nodeOptionsOf(
  options: ServerOptions,
  managed: ManagedOptions,
  discovery: PeerDiscovery,
): NodeOptions {
  const { name, dataDirectory, walDirectory, forceNewCluster } = options;
  return {
    name,
    dataDirectory,
    walDirectory,
    forceNewCluster,
    isRecovering: Boolean(options.effectiveFlags["force-new-cluster-on"]),
    get peerUrls() {
      return discovery.advertised.initialAdvertisePeerUrls;
    },
    lacksMasterKey: lacksMasterKey(options.encryption),
    isRenamed: managed.machineName !== name,
    hostName: hostname(),
    size: managed.clusterSize,
    peers: options.effectiveFlags["peers"]!,
    isOutsideKubernetes:
      !process.env["KUBERNETES_SERVICE_HOST"] && !options.effectiveFlags["peers"]!.includes(".svc"),
    hasPartialList: isPartialList(managed),
    settleMs: managed.peers.every(({ kind }) => kind === "host") ? 0 : dnsSettleMs,
  };
}

interface NodeIoParts {
  readonly host: ServerHost;
  readonly discovery: PeerDiscovery;
  readonly gate: SecretGate | undefined;
  /** Whether the data directory had a log when the process started. */
  readonly hasData: boolean;
}

export function nodeIoOf(options: ServerOptions, { host, discovery, gate, hasData }: NodeIoParts): NodeIo {
  const [byName, byAddress] = dialOptionsOf(options, host, gate);
  // A member with data first asks what its peers remember of it, which needs no address of its own.
  let needsAddress = !hasData;
  const places = { ...options, dataKeys: host.keyRing.keys };
  return {
    clock: systemClock,
    rng: systemRng,
    disk: host.disk,
    firstState: {
      revisions: () => firstRevisions(places),
      refound: (founding, sha256) => refound(places, founding, sha256),
    },
    log: (level, message, fields) => host.log[level](message, fields),
    request: (url, body, timeoutMs) =>
      sendManagedRequest(url, body, timeoutMs, discovery.isBareAddress(url) ? byAddress : byName),
    async discover(voterUrls) {
      const mayBeUnlisted = !needsAddress;
      needsAddress = true;
      const urls = await discovery.discover(voterUrls);
      host.tls.cover(discovery.advertised);
      if (discovery.isListed || mayBeUnlisted) return urls;
      throw new Error(
        `DNS does not list this member (${options.name}) yet; if its address is translated, set ` +
          "--initial-advertise-peer-urls",
      );
    },
  };
}

/**
 * The second result does not check the host in a peer's certificate. The peer is still authenticated: by its CA, its
 * allowed name or the secret (`transport/peer/peer-authentication.ts`).
 */
function dialOptionsOf(
  options: ServerOptions,
  { tls: { peer } }: ServerHost,
  gate: SecretGate | undefined,
): [DialOptions, DialOptions] {
  const { peerLocalAddress: localAddress, dataDirectory } = options;
  const plain = { clock: systemClock, gate, ...(localAddress !== undefined && { localAddress }) };
  if (peer === undefined) return [plain, plain];
  const tls = peerDialTls(peer, dataDirectory);
  const anyName = { ...tls, options: () => ({ ...tls.options(), acceptsAnyName: true }) };
  return [
    { ...plain, outgoingTls: tls },
    { ...plain, outgoingTls: anyName },
  ];
}
