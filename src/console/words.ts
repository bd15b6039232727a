/** Texts about members that several pages use. */
import type { ClusterView, MemberView } from "../service/status/cluster-status";
import { isFresh, roleLabels, roleOf } from "../service/status/member-state";
import { shellQuoted } from "./components/values";
import { isSecure, memberFlags, type Model } from "./member-flags";
import { millisecondsOf, plural, shortened, spanOf, written } from "../base/text/format";
import { plainLine } from "../values/visible";
import { isLoopbackUrl } from "../base/net/loopback";
import { membersCalled } from "../base/domain/member-names";

/** Makes untrusted text, such as a member's name, safe to show: invisible characters become codes like ⟨U+202E⟩. */
export function plainText(text: string): string {
  return text.length <= 1_000 && /^[ -~]*$/.test(text) ? text : plainLine(Buffer.from(text), 1_000);
}

/** The name of a member. If none is known yet, the beginning of its id. */
export function nameOf({
  name,
  expectedName = "",
  id,
}: Pick<MemberView, "name" | "expectedName" | "id">): string {
  return plainText(name || expectedName) || id.slice(0, 8);
}

/** The member with this id or name. Undefined if there is none, or if the name is ambiguous. */
export function findMember({ members }: Pick<ClusterView, "members">, text = ""): MemberView | undefined {
  const [found, namesake] = membersCalled(
    members.map((member) => ({ ID: BigInt(`0x${member.id}`), name: member.name, member })),
    text,
  );
  return namesake === undefined ? found?.member : undefined;
}

/** The name of the member with this id. */
export function nameOfId(view: ClusterView, id: string): string {
  const member = view.members.find((one) => one.id === id);
  return member === undefined ? id.slice(0, 8) : nameOf(member);
}

/** Whether a member has been started at some time (so it has a name) but does not answer now. */
export function isSilent(member: MemberView): boolean {
  return member.name !== "" && !isFresh(member) && member.silentMs !== undefined;
}

/** A suffix with the time a member has been unreachable. It is a lower bound, because polling is on demand. */
export function silence(member: MemberView): string {
  return isSilent(member) ? ` for at least ${written(spanOf(member.silentMs!))}` : "";
}

export function roleText(member: MemberView, view: ClusterView): string {
  // An unreachable member may be the leader on the other side of a partition.
  if (view.leader === undefined && !member.learner && !isFresh(member)) return "Unknown";
  return roleLabels[roleOf(member, view)];
}

/** How far a member's clock is from that of the member which serves the page. */
export function skewText(skewMs: number): string {
  if (Math.abs(skewMs) < 10) return "in sync";
  return `${written(millisecondsOf(Math.abs(skewMs)))} ${skewMs > 0 ? "ahead" : "behind"}`;
}

/** How far a member is behind the leader, in entries and time. */
export function lagOf(member: MemberView): string {
  const { lagEntries, lagMs } = member;
  // The lag of a member that does not answer is unknown.
  if (lagEntries === undefined || !isFresh(member)) return "–";
  if (lagEntries === 0) return "0";
  const age = (lagMs ?? 0) < 1_000 ? "< 1 s" : written(spanOf(lagMs ?? 0));
  return `${plural(lagEntries, "entry", "entries")}, ${age}`;
}

/** This member's first client URL, or `fallback` if it has none. */
export function clientUrlOf(view: ClusterView, fallback: string): string {
  return view.members.find(({ id }) => id === view.self)?.clientUrls[0] ?? fallback;
}

/** Returns the member's first peer URL if all its peer URLs are loopback addresses. Otherwise undefined. */
export function localPeerUrl({ peerUrls }: Pick<MemberView, "peerUrls">): string | undefined {
  return peerUrls.every(isLocalUrl) ? peerUrls[0] : undefined;
}

export function isLocalUrl(url: string): boolean {
  return url.startsWith("http") && isLoopbackUrl(url);
}

/**
 * Names for new members. The numbering includes removed members, whose data directories may still exist under their
 * names.
 */
export function freeNames({ members, removedMembers }: ClusterView, count: number): string[] {
  const taken = new Set(members.map(({ name, expectedName }) => name || expectedName));
  let number = members.length + removedMembers;
  return Array.from({ length: count }, () => {
    do number++;
    while (taken.has(`n${number}`));
    return `n${number}`;
  });
}

/** Turns advertised URLs into listen URLs. Host names become 0.0.0.0, because a listener needs an IP address. */
export function listenUrls(urls: string): string {
  return urls.replace(/\/\/(?!(?:localhost|ADDRESS|[\d.]+):)[\w.-]+(?=:)/g, "//0.0.0.0");
}

/** The URLs of a new member, as far as they are known. */
export interface NewMemberAddress {
  readonly dataDirectory?: string;
  readonly clientUrl: string;
  readonly peerUrl: string;
}

/** The URLs on which a new member's are modelled. Prefers https, because the new member inherits the TLS flags. */
export function modelUrlsOf(view: ClusterView, fallback: string): NewMemberAddress {
  const { clientUrls = [], peerUrls = [] } = view.members.find(({ id }) => id === view.self) ?? {};
  return {
    clientUrl: clientUrls.find(isSecure) ?? clientUrls[0] ?? fallback,
    peerUrl: peerUrls.find(isSecure) ?? peerUrls[0] ?? "",
  };
}

/** The command that starts a new member which joins by itself. */
export function joinCommand(
  view: ClusterView,
  name: string,
  fallback: string,
  model: Model,
  memberAddress?: NewMemberAddress,
): string {
  const { clientUrl: ownUrl, peerUrl } = modelUrlsOf(view, fallback);
  // A new member on another machine cannot reach this one at a loopback address, so a placeholder is shown.
  const isOutOfReach = isLocalUrl(ownUrl) && !isLocalUrl(memberAddress?.peerUrl ?? "");
  const clusterUrl = isOutOfReach
    ? ownUrl.replace(/\/\/(?:\[::1\]|[\w.]+)/, "//ADDRESS_OF_THIS_MEMBER")
    : ownUrl;
  const { clientUrl, peerUrl: ownPeerUrl } = memberAddress ?? {
    clientUrl: `${isSecure(clusterUrl) ? "https" : "http"}://ADDRESS:2379`,
    peerUrl: `${isSecure(peerUrl) ? "https" : "http"}://ADDRESS:2380`,
  };
  const [client, peer] = [shellQuoted(clientUrl), shellQuoted(ownPeerUrl)];
  return [
    `keelson --name ${shellQuoted(name)} --data-dir ${shellQuoted(memberAddress?.dataDirectory ?? `${name}.keelson`)}`,
    `--join ${shellQuoted(clusterUrl)}`,
    `--listen-client-urls ${listenUrls(client)} --advertise-client-urls ${client}`,
    `--listen-peer-urls ${listenUrls(peer)} --initial-advertise-peer-urls ${peer}`,
    ...memberFlags(model, name, clientUrl, ownPeerUrl),
  ].join(" \\\n  ");
}

/** Shortens a member's name. If it is a long host name, the domain is dropped first, since members usually share it. */
export function shortName(name: string, charactersMax: number): string {
  const host = name.length > charactersMax ? /^([^.]+)\..+\.[a-z]+$/.exec(name)?.[1] : undefined;
  return shortened(host ?? name, charactersMax);
}
