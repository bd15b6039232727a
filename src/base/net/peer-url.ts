/** Checks the peer URLs of MemberAdd and MemberUpdate (E16). */
import { refuse } from "../errors";
import { socketProblemOf } from "./socket-url";

/** What etcdctl refuses before it sends a request, in its words. The server decides about the rest, and may be etcd. */
export function urlFormProblemOf(url: string): string | undefined {
  if (/^unixs?:/i.test(url)) return undefined;
  const [, address, path] = /^https?:\/\/([^/]*)(.*)$/is.exec(url) ?? [];
  if (address === undefined) return "URL scheme must be http, https, unix, or unixs";
  if (!/:\d*$/.test(address)) return 'URL address does not have the form "host:port"';
  return path === "" ? undefined : "URL must not contain a path";
}

/** A valid URL is `http://host:port` or `https://host:port` without a path, or names a Unix socket. */
export function isPeerUrl(url: string): boolean {
  if (/^unixs?:\/\/[^\s,]+$/.test(url)) return socketProblemOf(url) === undefined;
  // `URL.port` would be empty for 80 and 443.
  const port = /^https?:\/\/(?:\[[0-9a-fA-F:.%]+\]|[^\s:/?#@[\]]+):(\d{1,5})$/.exec(url)?.[1];
  return Number(port) > 0 && URL.canParse(url);
}

/** Returns the URLs sorted, as etcd does, and without duplicates. Throws `memberBadURLs` unless all are valid. */
export function checkedPeerUrls(urls: readonly string[]): string[] {
  if (urls.length === 0 || !urls.every(isPeerUrl)) throw refuse("memberBadURLs");
  return [...new Set(urls)].sort();
}
