/** Checks the peer URLs of MemberAdd and MemberUpdate (E16). */
import { refuse } from "../../base/errors";
import { socketProblemOf } from "../../base/net/socket-url";

/**
 * Returns the URLs sorted, as etcd does, and without duplicates. Throws `memberBadURLs` if the list is empty or a URL
 * is invalid. A valid URL is `http://host:port` or `https://host:port` without a path, or names a Unix socket.
 */
export function checkedPeerUrls(urls: readonly string[]): string[] {
  if (urls.length === 0) throw refuse("memberBadURLs");
  for (const text of urls) {
    if (/^unixs?:\/\/[^\s,]+$/.test(text) && socketProblemOf(text) === undefined) continue;
    const port = /^https?:\/\/(?:\[[0-9a-fA-F:.%]+\]|[^\s:/?#@[\]]+):(\d{1,5})$/.exec(text)?.[1];
    if (port === undefined || Number(port) === 0 || !URL.canParse(text)) throw refuse("memberBadURLs");
  }
  return [...new Set(urls)].sort();
}
