/** Asks running members for their member list, with etcd's `GET /members` on the peer port. */
import { fetchMember } from "../client/direct-fetch";
import type { ClientTls } from "../client/tls";
import type { ClusterId, MemberId } from "../base/ids";
import { names } from "../client/names";
import { withoutBrackets } from "../base/net/loopback";
import { socketPathOf } from "../base/net/socket-url";
import type { LogEnd } from "./managed/messages";

/** A member as recorded in its cluster. */
export interface KnownMember {
  readonly id: MemberId;
  readonly name: string;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  readonly isLearner: boolean;
}

/** The answer of one running member. */
export interface PeerAnswer {
  readonly clusterId: ClusterId;
  readonly members: readonly KnownMember[];
  readonly peerUrl: string;
  /** True if the answering member runs etcd, whose peer protocol is not compatible with Keelson's. */
  readonly isEtcd?: boolean;
  /** Absent in etcd's answer. */
  readonly logEnd?: LogEnd;
  /** True if an election has shown that its log is an old copy, so that its vote does not count (R18). */
  readonly isOutdated?: true;
  /** Absent up to release 0.8.0. */
  readonly hasMasterKey?: true;
  /** The hexadecimal id of the answering member. Absent in etcd's answer. */
  readonly from?: string | undefined;
}

const answerBytesMax = 4 * 1024 ** 2;

/** Requests `/members` from one peer URL. Returns undefined unless a cluster member answers there. */
async function askPeer(peerUrl: string, timeoutMs: number, tls: ClientTls): Promise<PeerAnswer | undefined> {
  const isSocket = socketPathOf(peerUrl) !== undefined;
  if (!isSocket && !URL.canParse(peerUrl)) return undefined;
  const signal = AbortSignal.timeout(timeoutMs);
  const expired = new Promise<readonly string[]>((resolve) =>
    signal.addEventListener("abort", () => resolve([]), { once: true }),
  );
  const headers: Record<string, string> = isSocket ? {} : { host: new URL(peerUrl).host };
  const init: RequestInit = { signal, redirect: "error", headers };
  // The request goes to an IP address, which the certificate may not list. So verify it against the host name.
  const named = isSocket ? tls : { ...tls, serverName: withoutBrackets(new URL(peerUrl).hostname) };
  for (const url of await Promise.race([addressUrls(peerUrl), expired])) {
    try {
      const answer = await askAddress(url, init, named);
      if (answer !== undefined) return { peerUrl, ...answer };
    } catch {
      // Nothing answers at this address, or the server there is not a cluster member.
    }
  }
  return undefined;
}

/** Queries one address of a peer. If no cluster member responds there, returns undefined or throws. */
async function askAddress(
  url: string,
  init: RequestInit,
  tls: ClientTls,
): Promise<Omit<PeerAnswer, "peerUrl"> | undefined> {
  const answer = await fetchMember(url, "/members", init, tls);
  if (answer.status !== 200) return undefined;
  const clusterId = answer.headers.get("x-etcd-cluster-id");
  const body = await answer.text();
  if (clusterId === null || !/^[0-9a-f]{1,16}$/.test(clusterId) || body.length > answerBytesMax)
    return undefined;
  const members = readMembers(body);
  const isEtcd = await hasLeasePage(url, init, tls);
  const end = /^(\d+)-(\d+)$/.exec(answer.headers.get("keelson-log-end") ?? "");
  const log = end && { logEnd: { term: Number(end[1]), index: Number(end[2]) } };
  const outdated = answer.headers.has("keelson-outdated") && { isOutdated: true as const };
  const key = answer.headers.has("keelson-has-master-key") && { hasMasterKey: true as const };
  const from = answer.headers.get("keelson-member") ?? undefined;
  return { from, clusterId: BigInt(`0x${clusterId}`), members, isEtcd, ...log, ...outdated, ...key };
}

/** Detects etcd: its peer port answers `GET /leases` with 405, while Keelson has no such path. */
function hasLeasePage(url: string, init: RequestInit, tls: ClientTls): Promise<boolean> {
  return fetchMember(url, "/leases", init, tls).then(
    ({ status }) => status === 405,
    () => false,
  );
}

/**
 * Resolves the host name, and returns one URL for each IP address. If `fetch` resolved the name, its DNS lookup would
 * block a thread of the pool that also syncs the Raft log.
 */
async function addressUrls(peerUrl: string): Promise<readonly string[]> {
  if (socketPathOf(peerUrl) !== undefined) return [peerUrl];
  const { protocol, hostname, port } = new URL(peerUrl);
  const found = await names.addresses(withoutBrackets(hostname)).catch(() => []);
  return found.map(({ address, family }) => {
    const host = family === 6 ? `[${address}]` : address;
    return `${protocol}//${host}${port === "" ? "" : `:${port}`}`;
  });
}

/** Asks all URLs at the same time. The result has only those that answered. */
export async function askPeers(
  peerUrls: readonly string[],
  timeoutMs: number,
  tls: ClientTls = {},
): Promise<PeerAnswer[]> {
  const answers = await Promise.all(peerUrls.map((url) => askPeer(url, timeoutMs, tls)));
  return answers.filter((answer) => answer !== undefined);
}

/**
 * Reads the members from JSON. Their ids are 64-bit numbers, which JSON.parse would round, so they are turned
 * into strings first.
 */
export function readMembers(body: string): KnownMember[] {
  const parsed: unknown = JSON.parse(body.replaceAll(/"id"\s*:\s*(\d{1,20})/g, '"id":"$1"'));
  if (!Array.isArray(parsed)) throw new TypeError("not a list of members");
  return parsed.map((one: unknown) => {
    const member = one as Readonly<Record<string, unknown>>;
    return {
      id: BigInt(String(member["id"])),
      name: typeof member["name"] === "string" ? member["name"] : "",
      peerUrls: texts(member["peerURLs"]),
      clientUrls: texts(member["clientURLs"]),
      isLearner: member["isLearner"] === true,
    };
  });
}

function texts(value: unknown): string[] {
  return Array.isArray(value) ? value.map(String) : [];
}
