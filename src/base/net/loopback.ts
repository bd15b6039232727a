/** Decides whether an address reaches only this machine. No name is resolved. */

const loopback =
  /^(?:(?:::ffff:)?127(?:\.\d{1,3}){3}|(?:0{0,4}:){2,7}0{0,3}1|::ffff:7f[\da-f]{2}:[\da-f]{1,4}|localhost\.?)$/i;

/** Removes the brackets that an IPv6 address has in a URL. */
export function withoutBrackets(host: string): string {
  return host.startsWith("[") && host.endsWith("]") ? host.slice(1, -1) : host;
}

/** True for "localhost" and for loopback addresses of IPv4 and IPv6, with or without brackets. */
export function isLoopbackHost(host: string): boolean {
  return loopback.test(withoutBrackets(host));
}

/** True for 0.0.0.0 and ::, which mean "all addresses" to a listener and "this machine" to a client. */
export function isUnspecifiedHost(host: string): boolean {
  return /^(?:0\.0\.0\.0|(?:0{0,4}:){2,7}0{0,4})$/.test(withoutBrackets(host));
}

/** The host of a URL. A Unix socket has "localhost", and an invalid URL has "". */
export function hostOfUrl(url: string): string {
  return /^unixs?:/.test(url) ? "localhost" : withoutBrackets(URL.parse(url)?.hostname ?? "");
}

/** True if a URL works only on this machine: it names a loopback host or a Unix socket. */
export function isLoopbackUrl(url: string): boolean {
  return isLoopbackHost(hostOfUrl(url));
}

/** True if a client connected from this machine. A Unix socket has no address; its permissions decide who may connect. */
export function isLoopbackClient(address: string | undefined): boolean {
  return address === undefined || address === "" || isLoopbackHost(address);
}
