/** Parses the host names and addresses that a certificate is to cover. */
import { isIP } from "node:net";
import { BadValue, type FlagType, list } from "./flag-types";

/** Reads a host name or IP address. It may have the form of a URL, with scheme and port. */
export function parseHost(text: string): string {
  const address = text.replace(/^https?:\/\//i, "").replace(/\/$/, "");
  const host = isIP(address) > 0 ? address : address.replace(/:\d+$/, "").replace(/^\[(.*)\]$/, "$1");
  if (host === "0.0.0.0" || host === "::") {
    throw new BadValue(
      `"${text}" is a wildcard for all addresses; specify the address that clients and peers connect to`,
    );
  }
  const isName = /^(?:\*\.)?[a-z0-9_](?:[a-z0-9_-]*[a-z0-9_])?(?:\.[a-z0-9_](?:[a-z0-9_-]*[a-z0-9_])?)*$/i;
  const isAddress = isIP(host) > 0 && !host.includes("%");
  if (!isAddress && (!isName.test(host) || host.length > 253 || /^[\d.]+$/.test(host))) {
    throw new BadValue(`"${text}" is not a valid host name or IP address`);
  }
  return host;
}

export const certificateHosts: FlagType<readonly string[]> = {
  ...list,
  parse: (text) => list.parse(text).map(parseHost),
};
