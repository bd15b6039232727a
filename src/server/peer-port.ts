/**
 * Sets up the peer listener, and the network calls with which a new member discovers and joins its cluster.
 */
import { hostname, networkInterfaces } from "node:os";
import { askPeers } from "../bootstrap/peer-pages";
import { isUnspecified, type ServerOptions } from "../config/server-options";
import { type Logger, OncePerMinute } from "../base/log";
import { foundingTerm } from "../member/membership/bootstrap";
import { Member } from "../member/member";
import type { Disk } from "../base/ports";
import { systemClock, systemRng } from "../base/system";
import { names, serviceRecords } from "../client/names";
import { type Metrics } from "../metrics/metrics";
import type { BootstrapIo } from "../bootstrap/choose-bootstrap";
import { callsAs } from "../bootstrap/join-login";
import { discoverMembers } from "../bootstrap/discovery";
import type { PeerPages, PeerTransport, PeerTransportOptions } from "../transport/peer/options";
import { createPeers } from "../transport/peer/peers";
import type { ClientTls } from "../client/tls";
import { clientTlsOf, listenerTls, peerDialTls } from "../transport/tls/security";
import { versionsOf } from "./health-source";
import type { ServerTls } from "./tls";

/**
 * Creates the peer transport. Its HTTP endpoints, such as /members, have no data until `memberOf` returns a
 * member.
 */
export function openPeers(
  options: ServerOptions,
  log: Logger,
  fatal: (error: unknown) => void,
  metrics: Metrics,
  memberOf: () => Member | undefined,
  tls: ServerTls,
  more?: Pick<PeerTransportOptions, "gate" | "answerManaged" | "unknownMember">,
): PeerTransport {
  return createPeers({
    ...more,
    listenUrls: options.listenPeerEndpoints.map((endpoint) => endpoint.url),
    security: listenerTls(tls.peer, "peer", ["h2", "http/1.1"], log),
    ...(tls.peer === undefined ? {} : { outgoingTls: peerDialTls(tls.peer, options.dataDirectory) }),
    ...(options.peerLocalAddress !== undefined && { localAddress: options.peerLocalAddress }),
    clock: systemClock,
    rng: systemRng,
    log,
    electionTimeoutMs: options.electionTimeoutMs,
    pages: () => {
      const member = memberOf();
      return member === undefined ? undefined : peerPages(member);
    },
    metrics: metrics.network,
    fatal,
  });
}

/**
 * The URLs at which other members can reach the peer listeners. A wildcard address such as 0.0.0.0 is replaced by this
 * machine's first non-loopback IPv4 address.
 */
export function dialableUrls(endpoints: ServerOptions["listenPeerEndpoints"]): string[] {
  let address = hostname();
  try {
    const addresses = Object.values(networkInterfaces()).flatMap((found) => found ?? []);
    const outer = addresses.find(({ internal, family }) => !internal && family === "IPv4");
    address = outer?.address ?? address;
  } catch {
    // A systemd sandbox can forbid listing the network interfaces. Then the host name is used.
  }
  return endpoints.map((endpoint) =>
    isUnspecified(endpoint) ? `${endpoint.scheme}://${address}:${endpoint.port}` : endpoint.url,
  );
}

/** The client certificate and CA for --join. Each defaults to the matching file in the member's client TLS settings. */
function joinTlsOf({ joinTls, clientTls }: ServerOptions): ClientTls {
  const own = clientTlsOf(clientTls);
  const { certFile, keyFile } = joinTls.certFile === undefined ? own : joinTls;
  const skipsByDefault = joinTls.caFile === undefined && own.insecureSkipVerify;
  return {
    certFile,
    keyFile,
    caFile: joinTls.caFile ?? own.caFile,
    insecureSkipVerify: joinTls.insecureSkipVerify || skipsByDefault,
  };
}

/**
 * The disk, DNS and network functions that `chooseBootstrap` uses to decide whether to found or join a
 * cluster.
 */
export function bootstrapIo(options: ServerOptions, log: Logger, disk: Disk): BootstrapIo {
  const throttled = new OncePerMinute();
  const report = (message: string, fields: Readonly<Record<string, unknown>>) => log.info(message, fields);
  const addresses = async (host: string) => (await names.addresses(host)).map(({ address }) => address);
  const { discoverySrv, name, initialAdvertisePeerUrls: peerUrls } = options;
  const [joinTls, peerTls] = [joinTlsOf(options), { ...clientTlsOf(options.peerTls), isMember: true }];
  let discovered: ReturnType<typeof discoverMembers> | undefined;
  const findInitialCluster =
    discoverySrv === undefined
      ? undefined
      : () =>
          (discovered ??= discoverMembers(
            { domain: discoverySrv.domain, serviceName: discoverySrv.name, name, peerUrls },
            { service: serviceRecords, addresses, report },
          ));
  return {
    disk,
    addresses,
    findInitialCluster,
    call: callsAs(options.joinLogin, joinTls, (warning) => log.warn(warning)),
    askPeers: (urls, timeoutMs) => askPeers(urls, timeoutMs, peerTls),
    pause: (durationMs) => new Promise((resolve) => void systemClock.after(durationMs, resolve)),
    waiting: (reason, fields) =>
      throttled.run(reason, (suppressed) => log.warn(reason, { ...fields, suppressed })),
    report,
  };
}

/** The data that the peer port offers over plain HTTP. */
function peerPages(member: Member): PeerPages {
  return {
    clusterId: member.clusterId,
    memberId: member.id,
    logEnd: () => `${member.raft.briefStatus().lastTerm}-${member.raft.briefStatus().lastIndex}`,
    isOutdated: () => member.raft.briefStatus().outdated.includes(member.id),
    hasMasterKey: member.storage.encryption.hasMasterKey,
    versions: () => versionsOf(member),
    clientUrls: () => member.state.cluster.members().find(({ ID }) => ID === member.id)?.clientURLs ?? [],
    // Each initial member is added by its own log entry in `foundingTerm`. So the list may be incomplete
    // until an entry of a later term is applied.
    members: () =>
      member.state.appliedTerm <= foundingTerm || !member.hasData
        ? undefined
        : member.state.cluster.members().map(({ ID, name, peerURLs, clientURLs, isLearner }) => ({
            id: ID,
            name,
            peerUrls: peerURLs,
            clientUrls: clientURLs,
            isLearner,
          })),
  };
}
