/** Chooses the proxy for a request from the environment, by the rules of Go programs such as etcd. */
import { BlockList, isIP } from "node:net";
import { withoutBrackets } from "../base/net/loopback";

/** The proxy that `HTTP_PROXY`, `HTTPS_PROXY` and `NO_PROXY`, or their lowercase forms, select for a URL. */
export function proxyFor(url: URL, environment = process.env): URL | undefined {
  const variable = (name: string): string => environment[name] || environment[name.toLowerCase()] || "";
  const isHttps = url.protocol === "https:";
  const proxy = variable(isHttps ? "HTTPS_PROXY" : "HTTP_PROXY");
  const [host, port] = [withoutBrackets(url.hostname), url.port || (isHttps ? "443" : "80")];
  const exemptions =
    variable("NO_PROXY")
      .toLowerCase()
      .match(/[^\s,]+/g) ?? [];
  if (proxy === "" || exemptions.some((entry) => entry === "*" || covers(entry, host, port)))
    return undefined;
  return new URL(proxy.includes("://") ? proxy : `http://${proxy}`);
}

/** An entry is a network, or an address or a domain with an optional port. No name is resolved. */
function covers(entry: string, host: string, port: string): boolean {
  const [, network, bits] = /^(.+)\/(\d{1,3})$/.exec(entry) ?? [];
  if (network !== undefined) return isInNetwork(host, network, Number(bits));
  const [, name = entry, wantedPort = port] = /^(\[.*\]|[^:]*):(\d+)$/.exec(entry) ?? [];
  if (wantedPort !== port) return false;
  if (isIP(host) !== 0) return isInNetwork(host, withoutBrackets(name));
  // With a leading "." or "*.", only subdomains match.
  return /^\*?\./.test(name) ? host.endsWith(name.replace("*", "")) : `.${host}`.endsWith(`.${name}`);
}

function isInNetwork(host: string, network: string, bits?: number): boolean {
  const version = isIP(network);
  const bitsMax = version === 4 ? 32 : 128;
  if (version === 0 || version !== isIP(host) || (bits ?? 0) > bitsMax) return false;
  const family = version === 4 ? "ipv4" : "ipv6";
  const list = new BlockList();
  list.addSubnet(network, bits ?? bitsMax, family);
  return list.check(host, family);
}
