/**
 * --discovery-srv: finds the members of a new or running cluster through DNS, with etcd's record names and
 * rules.
 */
import type { InitialMember } from "../member/membership/bootstrap";
import { withoutBrackets } from "../base/net/loopback";
import { socketPathOf } from "../base/net/socket-url";
import { messageOf } from "../base/errors";

export interface ServiceRecord {
  /** The host name, possibly with a dot at the end. */
  readonly name: string;
  readonly port: number;
}

export interface DiscoveryIo {
  /** Looks up the SRV records of a name. Rejects when there are none. */
  service(name: string): Promise<readonly ServiceRecord[]>;
  /** Looks up the IP addresses of a host. Rejects when it has none. */
  addresses(host: string): Promise<readonly string[]>;
  report(message: string, fields: Readonly<Record<string, unknown>>): void;
}

interface DiscoveryWish {
  readonly domain: string;
  /** An optional suffix for the SRV service name, so that several clusters can share a domain. Empty if unused. */
  readonly serviceName: string;
  /** The name of this member. SRV records have no member names, so this member finds its record by `peerUrls`. */
  readonly name: string;
  readonly peerUrls: readonly string[];
}

/**
 * Returns the members in the SRV records of `_etcd-server._tcp.<domain>`, or of `_etcd-server-ssl` if this member has
 * an https peer URL. Rejects if this member is not listed.
 *
 * Even this member's own URLs are taken from the records. Member ids derive from the URLs, and all initial members must
 * compute the same ids.
 */
export async function discoverMembers(
  wish: DiscoveryWish,
  io: DiscoveryIo,
): Promise<readonly InitialMember[]> {
  const { domain, serviceName, name, peerUrls } = wish;
  const scheme = peerUrls.some((url) => url.startsWith("https:")) ? "https" : "http";
  const base = scheme === "https" ? "etcd-server-ssl" : "etcd-server";
  const service = `_${base}${serviceName === "" ? "" : `-${serviceName}`}._tcp.${domain}`;
  const { records, problem } = await recordsOf(service, io);
  if (records.length === 0) {
    throw new Error(`--discovery-srv: error querying DNS SRV records for ${service}: ${problem}`);
  }
  const own = new Set((await Promise.all(peerUrls.map((url) => addressesOf(url, io)))).flat());
  const found = await Promise.all(
    records.map(async ({ name: target, port }) => {
      const url = new URL(`${scheme}://${target.replace(/\.$/, "")}:${port}`);
      const isOwn = (await addressesOf(url.href, io)).some((place) => own.has(place));
      return { url: `${url.protocol}//${url.hostname}:${port}`, isOwn };
    }),
  );
  io.report("discovered the initial members from DNS", { service, members: found.map(({ url }) => url) });
  const ownUrls = found.filter(({ isOwn }) => isOwn).map(({ url }) => url);
  if (ownUrls.length === 0) {
    throw new Error(
      `--discovery-srv: cannot find local etcd member ${JSON.stringify(name)} in SRV records: ${service} ` +
        `has ${found.map(({ url }) => url).join(", ")}, but --initial-advertise-peer-urls is ` +
        `${peerUrls.join(", ")}`,
    );
  }
  return [
    { name, peerUrls: ownUrls, isNameLocal: true },
    ...found
      .filter(({ isOwn }) => !isOwn)
      .map(({ url }) => ({ name: url, peerUrls: [url], isNameLocal: true })),
  ];
}

async function recordsOf(
  name: string,
  io: DiscoveryIo,
): Promise<{ readonly records: readonly ServiceRecord[]; readonly problem: string }> {
  try {
    return { records: await io.service(name), problem: "no records found" };
  } catch (error) {
    return { records: [], problem: messageOf(error) };
  }
}

/**
 * Returns "host port" strings for the URL's host name and each of its IP addresses. Two URLs that share such a
 * string reach the same endpoint.
 */
export async function addressesOf(url: string, io: Pick<DiscoveryIo, "addresses">): Promise<string[]> {
  const path = socketPathOf(url);
  if (path !== undefined) return [path];
  // The cluster may have recorded an invalid URL for a member, such as http://10.0.0.256:2380.
  if (!URL.canParse(url)) return [url];
  const { protocol, hostname, port } = new URL(url);
  const host = withoutBrackets(hostname);
  const addresses = await io.addresses(host).catch(() => []);
  return [host, ...addresses].map((place) => `${place} ${port || (protocol === "https:" ? "443" : "80")}`);
}
