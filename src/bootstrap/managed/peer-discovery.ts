/** Turns `--peers` into URLs, and finds out which of them is this member's. Nothing is cached between two rounds. */
import { isIP } from "node:net";
import { messageOf } from "../../base/errors";
import { firstLabel, urlOf } from "../../base/net/host-url";
import { hostOfUrl, isLoopbackHost } from "../../base/net/loopback";
import { advertisedAt } from "../../config/rules/managed-urls";
import {
  isUnspecified,
  type ManagedOptions,
  type PeerSource,
  type ServerOptions,
} from "../../config/server-options";
import type { DiscoveryIo } from "../discovery";

export interface LookupIo extends Pick<DiscoveryIo, "addresses" | "service"> {
  /** The IP addresses of this machine. */
  localAddresses(): readonly string[];
  /** The address from which this machine reaches an IP address. Rejects if there is no route. */
  sourceAddressFor(address: string): Promise<string>;
}

type AddressOptions = Pick<
  ServerOptions,
  "listenPeerEndpoints" | "listenClientEndpoints" | "initialAdvertisePeerUrls" | "advertiseClientUrls"
>;
export type Advertised = Pick<ServerOptions, "initialAdvertisePeerUrls" | "advertiseClientUrls">;

interface Address {
  readonly scheme: string;
  readonly host: string;
  readonly port: number;
}

interface Found extends Address {
  readonly source: PeerSource;
}

const urlOfAddress = ({ scheme, host, port }: Address): string => urlOf(scheme, host, port);

/** A fixed list with fewer members than the size, as in the command for a new member. It cannot form a cluster. */
export function isPartialList({ peers, clusterSize }: ManagedOptions): boolean {
  return peers.every(({ kind }) => kind === "host") && peers.length < clusterSize;
}

export class PeerDiscovery {
  /** A lookup that hangs is not started again. */
  readonly #running = new Map<string, Promise<readonly string[]>>();
  #advertised: Advertised;
  /** "fallback": no name in `--peers` belongs to this member, but a later round may find one. */
  #own: "unknown" | "fallback" | "found";
  #byAddress: ReadonlySet<string> = new Set();
  /** The peer URLs with this machine's host name, which it advertises for lack of better ones. */
  readonly #byHostName: readonly string[];

  constructor(
    private readonly options: AddressOptions,
    private readonly managed: ManagedOptions,
    private readonly io: LookupIo,
  ) {
    const { initialAdvertisePeerUrls, advertiseClientUrls } = options;
    this.#advertised = { initialAdvertisePeerUrls, advertiseClientUrls };
    this.#byHostName = initialAdvertisePeerUrls;
    this.#own = managed.findsPeerUrls ? "unknown" : "found";
  }

  /** Provisional while {@link isListed} is false. */
  get advertised(): Advertised {
    return this.#advertised;
  }

  /** False until DNS has listed this member. It must not tell a cluster its provisional URLs. */
  get isListed(): boolean {
    return this.#own !== "unknown";
  }

  /** Whether the URL has an address of a `dns:` name, for which no certificate can be expected to be issued. */
  isBareAddress(url: string): boolean {
    return this.#byAddress.has(url);
  }

  /** A member with data can do without DNS: it keeps the URLs that its cluster has. */
  useStored(peerUrls: readonly string[]): void {
    const host = URL.parse(peerUrls[0] ?? "")?.hostname.replace(/^\[|\]$/g, "");
    if (this.#own === "unknown" && host) this.#advertise(peerUrls, host, "fallback");
  }

  /**
   * Other peer URLs that may lead to this member, if a fixed list does not say which is right. With DNS there are none:
   * a record that is late must not replace a stable name with an address.
   */
  async alternatives(): Promise<(readonly string[])[]> {
    const { findsPeerUrls, peers } = this.managed;
    if (!findsPeerUrls || this.#own !== "fallback" || !peers.every(({ kind }) => kind === "host")) return [];
    const address = await this.#addressSeenByPeers();
    const byAddress = address === undefined ? [] : [advertisedAt(address, this.options.listenPeerEndpoints)];
    return [...byAddress, this.#byHostName];
  }

  /** The address from which this machine reaches the first entry of `--peers` to which it has a route. */
  async #addressSeenByPeers(): Promise<string | undefined> {
    if (!this.options.listenPeerEndpoints.some(isUnspecified)) return undefined;
    for (const { host } of this.managed.peers) {
      const source = await this.#addresses(host)
        .then(([address]) => this.io.sourceAddressFor(address!))
        .catch(() => undefined);
      if (source !== undefined && !isLoopbackHost(source)) return source;
    }
    return undefined;
  }

  /**
   * Rejects if a lookup fails, because a partial list could hide the member that has the data. `voterUrls` belong to the
   * cluster that an empty volume has asked to join.
   */
  async discover(voterUrls: readonly string[] = []): Promise<string[]> {
    const found = (await Promise.all(this.managed.peers.map((source) => this.#expand(source)))).flat();
    this.#byAddress = new Set(found.filter(({ source }) => source.kind === "dns").map(urlOfAddress));
    if (this.#own !== "found") await this.#findOwn(found, voterUrls);
    return found.map(urlOfAddress);
  }

  async #expand(source: PeerSource): Promise<Found[]> {
    const { scheme, host } = source;
    try {
      if (source.kind === "srv") {
        const records = await this.io.service(host);
        const targets = records.map(({ name, port }) => ({
          host: name.replace(/\.$/, "").toLowerCase(),
          port,
        }));
        return targets
          .filter((target) => target.host !== "")
          .map((target) => ({ source, scheme, ...target }));
      }
      if (source.kind === "host") return [{ source, scheme, host, port: source.port }];
      const addresses = await this.#addresses(host);
      // Each member must answer at each address, which it could not where IPv6 is published but not routed.
      const v4 = addresses.filter((address) => isIP(address) === 4);
      return (v4.length > 0 ? v4 : addresses).map((address) => ({
        source,
        scheme,
        host: address,
        port: source.port,
      }));
    } catch (error) {
      throw new Error(`${source.kind}:${host}: ${lookupProblem(error)}`, { cause: error });
    }
  }

  /** Determines the peer URL to advertise. If no method applies, the next discovery round retries. */
  async #findOwn(found: readonly Found[], voterUrls: readonly string[]): Promise<void> {
    const { listenPeerEndpoints } = this.options;
    const { machineName: name, storedPeerUrl } = this.managed;
    const hasOwnPort = (one: Found) => listenPeerEndpoints.some(({ port }) => port === one.port);
    const named = found.filter(({ host }) => firstLabel(host) === name.toLowerCase());
    if (named.length > 0) return this.#use(named.find(hasOwnPort) ?? named[0]!);
    const candidates = found.filter(hasOwnPort);
    const places = await Promise.all(candidates.map(({ host }) => this.#placeOf(host)));
    const own = candidates.find((_, at) => places[at] === "here");
    if (own !== undefined && own.source.kind !== "dns") return this.#use(own);
    // A changed host name does not change an address that still leads here.
    const storedHost = hostOfUrl(storedPeerUrl ?? "");
    const mayKeepStored =
      storedPeerUrl !== undefined && this.#listensLike(storedPeerUrl) && !isLoopbackHost(storedHost);
    if (mayKeepStored && (await this.#placeOf(storedHost)) === "here")
      return this.#advertise([storedPeerUrl], storedHost, "found");
    if (own !== undefined) return this.#useOwnDnsRecord(own);
    const isNewMember = isPartialList(this.managed) && listenPeerEndpoints.some(isUnspecified);
    const similarHost = isNewMember ? await this.#hostLike(found[0]!.host) : undefined;
    if (similarHost !== undefined)
      return this.#advertise(advertisedAt(similarHost, listenPeerEndpoints), similarHost, "found");
    if (this.managed.peers.every(({ kind }) => kind === "host"))
      return this.#useFallback(storedHost, voterUrls);
  }

  /** Whether this member listens for peers with the port and the scheme of `peerUrl`. */
  #listensLike(peerUrl: string): boolean {
    const { listenPeerEndpoints } = this.options;
    const hasPort = listenPeerEndpoints.some(({ port }) => peerUrl.endsWith(`:${port}`));
    const hasScheme = listenPeerEndpoints.some(({ url }) => url.split(":")[0] === peerUrl.split(":")[0]);
    return hasPort && hasScheme;
  }

  #use(own: Address): void {
    this.#advertise([urlOfAddress(own)], own.host, "found");
  }

  /** Looks up `MEMBER.NAME` only after `dns:NAME` lists this machine, because DNS servers cache negative answers. */
  async #useOwnDnsRecord(own: Found): Promise<void> {
    const host = `${this.managed.machineName.toLowerCase()}.${own.source.host}`;
    const place = await this.#placeOf(host);
    if (place === "here") this.#use({ ...own, host });
    else if (place === "nowhere") this.#own = "fallback";
  }

  /** Advertises the IP address if the cluster knows this member by one, because peers may be unable to resolve its host name. */
  async #useFallback(storedHost: string, voterUrls: readonly string[]): Promise<void> {
    const hadAddress = isIP(storedHost) !== 0 && !isLoopbackHost(storedHost);
    const address = hadAddress || voterUrls.length > 0 ? await this.#addressSeenByPeers() : undefined;
    this.#own = "fallback";
    if (address === undefined) return;
    const peerUrls = advertisedAt(address, this.options.listenPeerEndpoints);
    // A wiped member has lost its stored URL, but its cluster still has it.
    if (hadAddress || voterUrls.includes(peerUrls[0]!)) this.#advertise(peerUrls, address, "fallback");
  }

  /** The members reach a new one as they reach each other: by IP address, or by a name in their domain. */
  async #hostLike(peer: string): Promise<string | undefined> {
    if (isIP(peer) !== 0) return this.io.sourceAddressFor(peer);
    const host = peer.replace(/^[^.]*/, () => this.managed.machineName.toLowerCase());
    return (await this.#placeOf(host)) === "here" ? host : undefined;
  }

  #advertise(peerUrls: readonly string[], host: string, own: "fallback" | "found"): void {
    const { listenClientEndpoints, advertiseClientUrls } = this.options;
    this.#own = own;
    this.#advertised = {
      initialAdvertisePeerUrls: peerUrls,
      advertiseClientUrls: this.managed.findsClientUrls
        ? advertisedAt(host, listenClientEndpoints)
        : advertiseClientUrls,
    };
  }

  /** Whether a host leads to a peer listener of this member. */
  async #placeOf(host: string): Promise<"here" | "elsewhere" | "nowhere" | "unknown"> {
    try {
      const listeners = this.options.listenPeerEndpoints;
      const local = listeners.some(isUnspecified)
        ? this.io.localAddresses()
        : (await Promise.all(listeners.map((listener) => this.#addresses(listener.host)))).flat();
      return (await this.#addresses(host)).some((address) => local.includes(address)) ? "here" : "elsewhere";
    } catch (error) {
      return isUnknownName(error) ? "nowhere" : "unknown";
    }
  }

  async #addresses(host: string): Promise<readonly string[]> {
    if (isIP(host) !== 0) return [host];
    const lookup =
      this.#running.get(host) ?? this.io.addresses(host).finally(() => this.#running.delete(host));
    this.#running.set(host, lookup);
    return lookup;
  }
}

function isUnknownName(error: unknown): boolean {
  return /ENOTFOUND|ENODATA/.test(String((error as NodeJS.ErrnoException).code));
}

function lookupProblem(error: unknown): string {
  return isUnknownName(error) ? "DNS record not found" : `DNS lookup failed (${messageOf(error)})`;
}
