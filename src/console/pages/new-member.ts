/** Defaults and validation for the name and URLs of a new member in an unmanaged cluster. */
import { isPeerUrl } from "../../base/net/peer-url";
import type { ClusterView, MemberView } from "../../service/status/cluster-status";
import { isSecure } from "../member-flags";
import { isLocalUrl, modelUrlsOf, nameOf } from "../words";

/** `peer` and `client` may list several URLs, separated by commas. */
export type NewMember = Readonly<Record<"name" | "peer" | "client", string>>;

/** Parses URLs separated by newlines or commas. Also returns the validation error, if any. */
export function peerUrlsOf(text: string): {
  readonly urls: readonly string[];
  readonly problem: string | undefined;
} {
  // The server's flags accept a trailing slash and a scheme in any case, but MemberAdd does not.
  const urls = (text.match(/[^\s,]+/g) ?? []).map((url) =>
    url.replace(
      /^(https?)(:\/\/[^/]+)\/?$/i,
      (_, scheme: string, rest: string) => scheme.toLowerCase() + rest,
    ),
  );
  if (urls.length === 0) return { urls, problem: "Enter a URL." };
  const invalid = urls.find((url) => !isPeerUrl(url));
  return { urls, problem: invalid && `Invalid URL “${invalid}”: expected http://ADDRESS:PORT.` };
}

export function newMemberOf(name = "", peer = "", client = ""): NewMember {
  return { name: name.trim(), peer: peerUrlsOf(peer).urls.join(), client: peerUrlsOf(client).urls.join() };
}

/** Port 2379 on the host of the first peer URL. Uses TLS if this member does. */
export function defaultClientUrl(view: ClusterView, [peerUrl = ""]: readonly string[]): string {
  const { protocol, hostname } = URL.parse(peerUrl) ?? { protocol: "http:", hostname: "ADDRESS" };
  return `${isSecure(modelUrlsOf(view, "").clientUrl) ? "https:" : protocol}//${hostname}:2379`;
}

/** The client URLs of a member, even if it has not started yet. */
export function clientUrlsOf(view: ClusterView, member: MemberView): string {
  return member.clientUrls.join() || (member.expectedClientUrl ?? defaultClientUrl(view, member.peerUrls));
}

function overlap(some: readonly string[], others: readonly string[]): boolean {
  const hostOf = (url: string): string => (URL.parse(url)?.host ?? url).replace(/^localhost\b/, "127.0.0.1");
  return some.some((url) => others.map(hostOf).includes(hostOf(url)));
}

/** The member that has the peer URL of `next`. */
export function memberAt({ peer }: NewMember, members: readonly MemberView[]): MemberView | undefined {
  return members.find(({ peerUrls }) => overlap(peer.split(","), peerUrls));
}

/** The validation error of each invalid field. Empty if all fields are valid. */
export function problemsOf(next: NewMember, others: readonly MemberView[]): Partial<NewMember> {
  const inUse = (text: string): string | undefined => {
    // Loopback URLs on different machines do not conflict.
    const urls = text.split(",").filter((url) => !isLocalUrl(url) || isLocalUrl(next.peer));
    const owner = others.find(({ peerUrls, clientUrls, expectedClientUrl }) =>
      overlap(urls, [
        ...peerUrls,
        ...(clientUrls.length > 0 ? clientUrls : (expectedClientUrl?.split(",") ?? [])),
      ]),
    );
    return owner && `${nameOf(owner)} already uses ${text}.`;
  };
  const isTaken = others.some(({ name, expectedName }) => (name || expectedName) === next.name);
  const isShared = overlap(next.client.split(","), next.peer.split(","));
  const problems = {
    peer: peerUrlsOf(next.peer).problem ?? inUse(next.peer),
    name: /^[\w.-]{1,64}$/.test(next.name)
      ? isTaken && `A member named ${next.name} already exists.`
      : "Use 1 to 64 letters, digits, dots, dashes and underscores.",
    client:
      peerUrlsOf(next.client).problem ??
      inUse(next.client) ??
      (isShared && "The client and peer URLs must use different ports."),
  };
  return Object.fromEntries(Object.entries(problems).filter(([, problem]) => problem));
}
