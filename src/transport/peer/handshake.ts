/**
 * The peer handshake: the headers by which members identify themselves in each request and response, and all reasons
 * for refusing a connection.
 */
import type { FeatureLevels } from "../../base/feature-level";
import { type ClusterId, hexId, type MemberId } from "../../base/ids";
import type { LogEnd, PeerIdentity } from "../../member/ports";
import { parseJsonObject } from "../../base/text/json-object";
import { keelsonVersion } from "../../base/version";
import type { SentHeaders } from "../../client/http2/request-headers";

export const messagePaths = {
  urgent: "/keelson/peer/messages/urgent",
  bulk: "/keelson/peer/messages/bulk",
} as const;
export const filePath = "/keelson/peer/file";
/** A member that cannot be dialed requests this path to open a reverse connection. See `transport/peer/offers.ts`. */
export const offerPath = "/keelson/peer/offer";
export type LaneName = keyof typeof messagePaths;

/** What a member says about itself in the handshake headers of a request. */
export interface Hello {
  /** The feature levels that the member supports. */
  readonly levels: FeatureLevels;
  /** The version of the program, for log lines. */
  readonly version: string;
  readonly clusterId: ClusterId;
  readonly from: MemberId;
  readonly to: MemberId;
  readonly incarnation: bigint;
  /** The sender's peer URLs. Empty if it sent none. */
  readonly peerUrls: readonly string[];
  /** Whether the member has no data yet. */
  readonly isFresh: boolean;
  /** The last entry of the member's log. Undefined if it sent none. */
  readonly logEnd?: LogEnd;
}

/** The header `keelson-peer-urls` is left out if its value would be longer than this. */
const peerUrlBytesMax = 2_048;
/** Matches a peer URL that can be sent in an HTTP header. Only visible ASCII characters are allowed. */
const peerUrlForm = /^(?:http|unix)s?:\/\/[\x21-\x7e]+$/;

/** The reasons for refusing a peer connection. `retry` says whether trying again may help. */
export const refusals = {
  "malformed-hello": { status: 400, retry: false, text: "invalid peer handshake" },
  "incompatible-protocol": {
    status: 412,
    retry: false,
    text: "the two members run incompatible releases; start the newer release on both",
  },
  "wrong-cluster": {
    status: 412,
    retry: false,
    text: "this member belongs to another cluster, or was restored from a different snapshot; check the peer URLs and the data directories, and restore all members from the same file",
  },
  "wrong-member": {
    status: 421,
    retry: false,
    text: "a different member responded at this peer URL; check the peer URLs",
  },
  myself: { status: 409, retry: false, text: "this member connected to itself; check the peer URLs" },
  removed: { status: 410, retry: false, text: "the member was removed from the cluster" },
  "lost-data": {
    status: 410,
    retry: false,
    text: "the member has run in this cluster before, but has lost its data; remove it and add it again",
  },
  "outdated-copy": {
    status: 410,
    retry: true,
    text: "this data directory is an old copy, and lacks log entries that the member has acknowledged; stop this process",
  },
  superseded: {
    status: 409,
    retry: true,
    text: "a newer process of this member is connected; two processes must not run as the same member",
  },
  "unknown-member": {
    status: 503,
    retry: true,
    text: "the connecting member is not in the receiving member's member list yet, or does not belong to the cluster",
  },
  "secret-required": {
    status: 401,
    retry: false,
    text: "the cluster secret is required; start all members with --peers and the same --cluster-secret-file",
  },
  "not-ready": { status: 503, retry: true, text: "this member is starting" },
} as const;
export type RefusalReason = keyof typeof refusals;

const freshHeader = "keelson-fresh";

function freshHeaders({ isFresh }: PeerIdentity): SentHeaders {
  return isFresh?.() === true ? [[freshHeader, "1"]] : [];
}

/** Whether headers come from a member that has no data yet. */
export function saysFresh(get: (name: string) => string | undefined): boolean {
  return get(freshHeader) === "1";
}

const logEndHeader = "keelson-log-end";

/** A hold lowers the range in `keelson-protocol`, which all releases obey. This header has the release's newest level. */
const supportedHeader = "keelson-supported-level";

function readLogEnd(text: string | undefined): LogEnd | undefined {
  const [, term, index] = /^(\d{1,15})-(\d{1,15})$/.exec(text ?? "") ?? [];
  return index === undefined ? undefined : { index: Number(index), term: Number(term) };
}

/** The headers with which this member introduces itself to another one. */
export function helloHeaders(identity: PeerIdentity, to: MemberId): SentHeaders {
  const peerUrls = (identity.peerUrls?.() ?? []).filter((url) => peerUrlForm.test(url)).join(",");
  const { oldest, newest, supported } = identity.levels();
  const logEnd = identity.logEnd?.();
  return [
    ...(peerUrls === "" || peerUrls.length > peerUrlBytesMax
      ? []
      : [["keelson-peer-urls", peerUrls] as const]),
    ["keelson-protocol", `${oldest}-${newest}`],
    ...(supported === undefined ? [] : [[supportedHeader, String(supported)] as const]),
    ["keelson-version", keelsonVersion],
    ["keelson-cluster", hexId(identity.clusterId)],
    ["keelson-from", hexId(identity.memberId)],
    ["keelson-to", hexId(to)],
    ["keelson-incarnation", hexId(identity.incarnation)],
    ...freshHeaders(identity),
    ...(logEnd === undefined ? [] : [[logEndHeader, `${logEnd.term}-${logEnd.index}`] as const]),
  ];
}

/** Parses the handshake headers of a request. Undefined if they are incomplete or malformed. */
export function readHello(get: (name: string) => string | undefined): Hello | undefined {
  const levels = /^(\d{1,6})-(\d{1,6})$/.exec(get("keelson-protocol") ?? "");
  const clusterId = readId(get("keelson-cluster"));
  const from = readId(get("keelson-from"));
  const to = readId(get("keelson-to"));
  const incarnation = readId(get("keelson-incarnation"));
  const version = get("keelson-version");
  if (levels === null || version === undefined || !/^[\w.+-]{1,64}$/.test(version)) return undefined;
  if (clusterId === undefined || from === undefined || to === undefined || incarnation === undefined) {
    return undefined;
  }
  const [oldest, newest] = [Number(levels[1]), Number(levels[2])];
  if (oldest > newest || from === 0n || to === 0n) return undefined;
  const logEnd = readLogEnd(get(logEndHeader));
  const supported = Number(/^\d{1,6}$/.exec(get(supportedHeader) ?? "")?.[0] ?? 0);
  return {
    levels: { oldest, newest, ...(supported > newest && { supported }) },
    version,
    clusterId,
    from,
    to,
    incarnation,
    peerUrls: readPeerUrls(get("keelson-peer-urls") ?? ""),
    isFresh: saysFresh(get),
    ...(logEnd && { logEnd }),
  };
}

/** Parses the list of peer URLs. Empty when one of them is invalid. */
function readPeerUrls(text: string): readonly string[] {
  if (text === "" || text.length > peerUrlBytesMax) return [];
  const urls = text.split(",");
  return urls.every((url) => peerUrlForm.test(url) && URL.canParse(url)) ? urls : [];
}

/** The headers with which this member identifies itself in its answers, refusals included. */
export function answerHeaders(identity: PeerIdentity): SentHeaders {
  return [
    ["keelson-version", keelsonVersion],
    ["keelson-cluster", hexId(identity.clusterId)],
    ["keelson-from", hexId(identity.memberId)],
    ["keelson-incarnation", hexId(identity.incarnation)],
    ...freshHeaders(identity),
  ];
}

/** The JSON body of a refusal. */
export function refusalBody(reason: RefusalReason): Buffer {
  const { text, retry } = refusals[reason];
  return Buffer.from(JSON.stringify({ reason, message: text, retry }));
}

/** The `reason` and `message` of a peer's refusal are truncated to this many characters. */
const shownTextMax = 200;

/** Parses the JSON response with which a peer refused a request. Any other body gives the reason "not-a-member". */
export function readRefusal(
  status: number,
  body: string,
): { readonly reason: string; readonly message: string; readonly retry: boolean } {
  const { reason, message, retry } = parseJsonObject(body) ?? {};
  // A server that sends any other body is not a Keelson member.
  if (typeof reason !== "string" || typeof message !== "string")
    return { reason: "not-a-member", message: `HTTP status ${status}`, retry: false };
  return {
    reason: reason.slice(0, shownTextMax),
    message: message.slice(0, shownTextMax),
    retry: retry === true,
  };
}

/** Parses an id as {@link hexId} writes it. */
export function readId(text: string | undefined): bigint | undefined {
  return text !== undefined && /^[0-9a-f]{1,16}$/.test(text) ? BigInt(`0x${text}`) : undefined;
}
