/** Matches a host against the subject alternative names of a certificate. As in Go, the common name is ignored. */
import { isIP } from "node:net";
import { addressBytes } from "../../base/crypto/certificate";
import type { Certificate } from "./parse";

/** Formats the 4 or 16 bytes of an IP address. An IPv4-mapped address is shown as IPv4. */
export function addressText(bytes: Buffer): string {
  const hex = bytes.toString("hex");
  if (bytes.length === 4 || /^0{20}ffff/.test(hex)) return bytes.subarray(-4).join(".");
  return new URL(`http://[${hex.match(/.{4}/g)!.join(":")}]`).hostname.slice(1, -1);
}

/** The one spelling of an IP address that `addressText` produces, without a zone. */
export function canonicalAddress(address: string): string {
  return addressText(addressBytes(address.replace(/%.*/, "")));
}

const label = "[a-z0-9_][a-z0-9_-]*";
const hostName = new RegExp(`^${label}(?:\\.${label})*\\.?$`);

function matches(pattern: string, host: string): boolean {
  if (pattern === host) return host !== "";
  if (!hostName.test(host)) return false;
  const name = host.replace(/\.$/, "");
  // A wildcard stands for exactly one whole label, the first.
  return pattern === name || (name.includes(".") && pattern === `*${name.slice(name.indexOf("."))}`);
}

/** Why the certificate is not valid for `host`, in Go's words. Undefined if it is valid. */
export function hostProblem({ names }: Certificate, host: string): string | undefined {
  if (isIP(host) !== 0) {
    const addresses = names.addresses.map(addressText);
    if (addresses.includes(canonicalAddress(host))) return undefined;
    return addresses.length === 0
      ? `x509: cannot validate certificate for ${host} because it doesn't contain any IP SANs`
      : `x509: certificate is valid for ${addresses.join(", ")}, not ${host}`;
  }
  if (names.dns.some((pattern) => matches(pattern.toLowerCase(), host.toLowerCase()))) return undefined;
  return names.dns.length === 0
    ? `x509: certificate is not valid for any names, but wanted to match ${host}`
    : `x509: certificate is valid for ${names.dns.join(", ")}, not ${host}`;
}
