/** Parses URLs of listeners and members by etcd's rules. */
import { isIP } from "node:net";

import { socketProblemOf } from "../base/net/socket-url";
import { BadValue } from "./flag-types";
import type { Endpoint } from "./server-options";

/** What a URL is used for. Some URLs are only valid for listening. */
export type UrlUse = "listen" | "advertise-client" | "advertise-peer";

/** Parses one URL. Throws {@link BadValue} with the reason. */
function parseEndpoint(text: string, use: UrlUse): Endpoint {
  // Like etcd, accepts unix:/run/a.sock for unix:///run/a.sock.
  const match = /^([a-z][a-z0-9+.-]*):\/\/([^/?#]*)(.*)$/i.exec(
    text.replace(/^(unixs?:)(?=\/(?!\/))/i, "$1//"),
  );
  if (match === null) throw new BadValue(`"${text}" is not a valid URL, such as http://127.0.0.1:2379`);
  const scheme = match[1]!.toLowerCase();
  const address = match[2]!;
  const path = match[3]!;
  if (scheme !== "http" && scheme !== "https" && scheme !== "unix" && scheme !== "unixs") {
    throw new BadValue(`"${text}": the scheme must be http, https, unix or unixs, not ${scheme}`);
  }
  if (scheme === "unix" || scheme === "unixs") return socketEndpoint(text, `${scheme}://${address}${path}`);
  if (address.includes("@")) throw new BadValue(`"${text}": the URL must not contain a username`);
  if (path !== "" && path !== "/") throw new BadValue(`"${text}": the URL must not have a path`);
  const hostAndPort = /^(\[[^\]]*\]|[^:]*):(\d+)$/.exec(address);
  if (hostAndPort === null) throw new BadValue(`"${text}": the address must have the form host:port`);
  const bracketed = hostAndPort[1]!;
  const host = bracketed.startsWith("[") ? bracketed.slice(1, -1) : bracketed;
  const port = Number(hostAndPort[2]);
  if (port > 65_535) throw new BadValue(`"${text}": port ${port} is out of range (maximum 65535)`);
  if (bracketed.startsWith("[") && isIP(host.replace(/%.*$/, "")) !== 6) {
    throw new BadValue(`"${text}": "${host}" is not a valid IPv6 address`);
  }
  if (host === "") throw new BadValue(`"${text}": the host is empty`);
  if (use === "listen" && host !== "localhost" && isIP(host.replace(/%.*$/, "")) === 0) {
    throw new BadValue(`"${text}": a listen URL must use an IP address or localhost, not a hostname`);
  }
  return { url: `${scheme}://${bracketed}:${port}`, scheme, host, port };
}

function socketEndpoint(text: string, url: string): Endpoint {
  const problem = socketProblemOf(url);
  if (problem !== undefined) throw new BadValue(`"${text}": ${problem}`);
  return { url, scheme: url.startsWith("unixs") ? "unixs" : "unix", host: "localhost", port: undefined };
}

/** Parses a comma-separated list of URLs. Throws when it is empty, unless `emptyAllowed` is set. */
export function parseEndpoints(text: string, use: UrlUse, emptyAllowed: boolean): Endpoint[] {
  if (text.trim() === "") {
    if (emptyAllowed) return [];
    throw new BadValue("requires at least one URL");
  }
  return text.split(",").map((one) => parseEndpoint(one.trim(), use));
}

export function withoutRepetition(endpoints: readonly Endpoint[]): Endpoint[] {
  return [...new Map(endpoints.map((endpoint) => [endpoint.url, endpoint])).values()];
}
