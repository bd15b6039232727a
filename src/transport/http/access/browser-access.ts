/**
 * Decides which browser requests are allowed (E5). A web page from another site must not reach this server through the
 * browser of somebody inside the network. There are two such attacks:
 * - The page calls this server directly. The Origin or Sec-Fetch-Site header reveals this.
 * - The attacker points their own domain at this server's address (DNS rebinding). The Host header reveals this.
 */
import { isIP } from "node:net";
import type { IncomingHttpHeaders } from "node:http";

/** A set of allowed names. A list with "*" allows every name. */
class AllowList {
  readonly all: boolean;
  readonly #names: ReadonlySet<string>;

  constructor(names: readonly string[]) {
    this.#names = new Set(names);
    this.all = this.#names.has("*");
  }

  has(name: string): boolean {
    return this.all || this.#names.has(name);
  }
}

/**
 * The host name in a Host header, without port or IPv6 brackets. Undefined for an invalid name such as
 * "evil.example#.local", which would otherwise pass as a private ".local" name.
 */
export function hostName(host: string): string | undefined {
  if (isIP(host) === 6) return host;
  const parts = /^(?:\[([\da-f:.]+(?:%[\w.~-]+)?)\]|([\w.-]*))(?::\d*)?$/i.exec(host);
  return parts?.[1] ?? parts?.[2];
}

/** The message for a request with an unknown Host name. */
function misdirectedText(host: string): string {
  return [
    `The host name ${JSON.stringify(host)} is not allowed.`,
    "",
    "To prevent DNS rebinding attacks (CVE-2018-5702), plain HTTP requests are accepted only for known host names.",
    "Use TLS, or allow the host name:",
    `  --host-whitelist ${JSON.stringify(host)}`,
  ].join("\n");
}

/** Suffixes that nobody can register in the public DNS, so no attacker can own a name that ends with one. */
const privateSuffixes = [".localhost", ".local", ".internal", ".home.arpa", ".svc", ".lan", ".test"];

/**
 * Whether `name` is an IP address, or a host name that cannot be registered in the public DNS. An attacker cannot use
 * such a name for DNS rebinding.
 */
function isPrivateName(name: string): boolean {
  const lower = name.toLowerCase().replace(/\.$/, "");
  if (isIP(lower) !== 0) return true;
  return !lower.includes(".") || privateSuffixes.some((suffix) => lower.endsWith(suffix));
}

interface BrowserAccessOptions {
  /**
   * The value of etcd's --cors. Undefined when the flag is not
   * set: then only this server's own pages are allowed.
   */
  readonly cors: readonly string[] | undefined;
  /**
   * The value of etcd's --host-whitelist. Undefined when the flag is not set: then IP
   * addresses, private names and `ownNames` are allowed.
   */
  readonly hostWhitelist: readonly string[] | undefined;
  /** The names of this server: those in its URLs and the name of its machine. */
  readonly ownNames: readonly string[];
}

/** The answer to a request that is refused. */
export interface Denial {
  readonly status: 403 | 421;
  readonly text: string;
}

export class BrowserAccess {
  readonly #hosts: AllowList | undefined;
  readonly #origins: AllowList | undefined;
  readonly #ownNames: ReadonlySet<string>;

  constructor({ cors, hostWhitelist, ownNames }: BrowserAccessOptions) {
    this.#hosts =
      hostWhitelist === undefined
        ? undefined
        : new AllowList(hostWhitelist.map((name) => name.toLowerCase()));
    this.#origins = cors === undefined ? undefined : new AllowList(cors);
    this.#ownNames = new Set(ownNames.map((name) => name.toLowerCase()));
  }

  /**
   * The value of the access-control-allow-origin header. Undefined when the answer must not have this header.
   */
  allowedOrigin(
    origin: string | undefined,
  ): { readonly value: string; readonly varies: boolean } | undefined {
    if (this.#origins === undefined) return undefined;
    if (this.#origins.all) return { value: "*", varies: false };
    return origin !== undefined && this.#origins.has(origin) ? { value: origin, varies: true } : undefined;
  }

  /**
   * Refuses a request that may come from a web page of another site. Returns undefined if the request is allowed.
   *
   * `anyHost` skips the Host check, unless the request has an Origin header or --host-whitelist is set. Use `anyHost`
   * only for pages without secrets, or for requests that browsers always send with an Origin header.
   */
  denial(
    method: string,
    headers: IncomingHttpHeaders,
    encrypted: boolean,
    anyHost = false,
  ): Denial | undefined {
    const host = headers.host ?? "";
    const { origin } = headers;
    const isExempt = anyHost && origin === undefined && this.#hosts === undefined;
    // TLS requests need no Host check, because the browser has verified the host name against the certificate.
    if (!encrypted && !isExempt && !this.#knowsHost(host)) {
      return { status: 421, text: misdirectedText(hostName(host) ?? host) };
    }
    if (origin !== undefined) {
      const own = `${encrypted ? "https" : "http"}://${host}`.toLowerCase();
      if (origin.toLowerCase() !== own && this.#origins?.has(origin) !== true)
        return { status: 403, text: crossSiteText(origin) };
      return undefined;
    }
    const site = headers["sec-fetch-site"];
    if (site !== "cross-site" && site !== "same-site") return undefined;
    // Users may follow a link from another site to this
    // server. The page with the link cannot read the answer.
    const visits = headers["sec-fetch-mode"] === "navigate" && headers["sec-fetch-dest"] === "document";
    if ((visits && (method === "GET" || method === "HEAD")) || this.#origins?.all === true) return undefined;
    return { status: 403, text: crossSiteText("another site") };
  }

  #knowsHost(host: string): boolean {
    if (this.#hosts?.all === true) return true;
    const name = hostName(host)?.toLowerCase();
    if (name === undefined) return false;
    return this.#hosts?.has(name) ?? (isPrivateName(name) || this.#ownNames.has(name));
  }
}

function crossSiteText(origin: string): string {
  return [
    `Cross-origin requests from ${origin} are not allowed.`,
    "",
    "By default, only same-origin browser requests are accepted. To allow another origin, use:",
    "  --cors https://console.example",
  ].join("\n");
}
