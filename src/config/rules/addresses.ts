/** Decides the addresses of a member: where it listens, what it advertises to clients, and where it connects from. */
import { isIP } from "node:net";
import { isLoopbackHost, isUnspecifiedHost } from "../../base/net/loopback";
import { withoutRepetition } from "../endpoint";
import type { FlagValues } from "../flags";
import type { ParsedFlags } from "../parsed-flags";
import { type Endpoint, isUnspecified } from "../server-options";

export interface Listeners {
  readonly client: readonly Endpoint[];
  readonly http: readonly Endpoint[];
  readonly metrics: readonly Endpoint[];
  readonly peer: readonly Endpoint[];
}

export function listenersOf(values: FlagValues): Listeners {
  return {
    client: withoutRepetition(values["listen-client-urls"]),
    http: withoutRepetition(values["listen-client-http-urls"]),
    metrics: withoutRepetition(values["listen-metrics-urls"]),
    peer: withoutRepetition(values["listen-peer-urls"]),
  };
}

export function refuseSharedPorts(
  { client, http, metrics, peer }: Listeners,
  { shown, refuse }: ParsedFlags,
): void {
  for (const [name, endpoints, others, othersShownAs] of [
    ["listen-client-http-urls", http, client, shown("listen-client-urls")],
    ["listen-metrics-urls", metrics, [...client, ...http], "a client listener"],
    ["listen-peer-urls", peer, [...client, ...http, ...metrics], "another listener"],
  ] as const) {
    const shared = endpoints.find((endpoint) => others.some((other) => isSamePort(endpoint, other)));
    if (shared !== undefined) refuse(name, `${shared.url} is already used by ${othersShownAs}`);
  }
}

/** URLs with and without TLS compete for the same port. Port 0 gives each listener a free port of its own. */
function isSamePort(one: Endpoint, other: Endpoint): boolean {
  const withoutTls = ({ url }: Endpoint): string => url.replace(/^(http|unix)s/, "$1");
  return one.port !== 0 && withoutTls(one) === withoutTls(other);
}

/**
 * The client URLs to advertise. They default to the listen URLs. Throws if that default would advertise a wildcard
 * address such as 0.0.0.0.
 */
export function advertisedClientUrlsOf(
  listenClient: readonly Endpoint[],
  { settings, values, refuse }: ParsedFlags,
): readonly string[] {
  if (settings.byFlag.has("advertise-client-urls")) {
    return withoutRepetition(values["advertise-client-urls"]).map(({ url }) => url);
  }
  const unspecified = listenClient.find(isUnspecified);
  if (unspecified !== undefined) {
    refuse(
      "advertise-client-urls",
      `is required because clients cannot connect to the listen address ${unspecified.url}`,
    );
  }
  return listenClient.map(({ url }) => url);
}

/** The first IP address in this member's peer URLs that is neither loopback nor unspecified (0.0.0.0, ::). */
export function peerLocalAddressOf(peerUrls: readonly string[], warnings: string[]): string | undefined {
  const found = peerUrls
    .map((url) => /^https?:\/\/\[?([^\]/]*?)\]?:\d+$/.exec(url)?.[1] ?? "")
    .find((host) => isIP(host) !== 0 && !isLoopbackHost(host) && !isUnspecifiedHost(host));
  if (found === undefined) {
    warnings.push(
      `unable to set a member local address due to lack of suitable local addresses: ${peerUrls.join(", ")}`,
    );
  }
  return found;
}
