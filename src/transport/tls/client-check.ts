/** The checks that etcd makes on a client certificate after CA verification, with etcd's error messages. */
import { X509Certificate } from "node:crypto";
import { promises as dns } from "node:dns";
import { isIP } from "node:net";
import type { Duplex } from "node:stream";
import type { PeerCertificate, TLSSocket } from "node:tls";
import { names } from "../../client/names";
import type { TlsSettings } from "../../server-options";

/** Whether the certificate's subject alternative names match `host`. As in Go, the common name is ignored. */
function isFor(certificate: X509Certificate, host: string): boolean {
  if (isIP(host) !== 0) return certificate.checkIP(host) !== undefined;
  return certificate.checkHost(host, { subject: "never" }) !== undefined;
}

/** Returns the DNS names or the IP addresses among a certificate's subject alternative names. */
export function altNames(
  { subjectAltName }: { readonly subjectAltName?: string | undefined },
  kind: "DNS" | "IP Address",
): string[] {
  return (subjectAltName ?? "")
    .split(", ")
    .filter((one) => one.startsWith(`${kind}:`))
    .map((one) => one.slice(kind.length + 1));
}

/** The certificate's common name. If it has several, the last one is used, as in Go. */
function commonNameOf(certificate: X509Certificate): string {
  const { CN: names = "" } = certificate.toLegacyObject().subject as { readonly CN?: string | string[] };
  return typeof names === "string" ? names : names.at(-1)!;
}

/** The common name in the client's certificate. Undefined if there is no verified certificate or no common name. */
export function clientNameOf(socket: Duplex): string | undefined {
  const { encrypted, authorized } = socket as Partial<TLSSocket>;
  if (encrypted !== true || authorized !== true) return undefined;
  const { raw } = (socket as TLSSocket).getPeerCertificate() as Partial<PeerCertificate>;
  return raw === undefined ? undefined : commonNameOf(new X509Certificate(raw)) || undefined;
}

/**
 * Checks a certificate against the allowed common names and hosts, if any. Returns an error message if none matches.
 */
export function nameProblem(certificate: X509Certificate, settings: TlsSettings): string | undefined {
  const { allowedCommonNames, allowedHosts } = settings;
  if (allowedCommonNames.length === 0 && allowedHosts.length === 0) return undefined;
  const isAllowed =
    allowedCommonNames.includes(commonNameOf(certificate)) ||
    allowedHosts.some((host) => isFor(certificate, host));
  return isAllowed ? undefined : "client certificate authentication failed";
}

/** The error message if one of the certificates is revoked, otherwise undefined. */
export function revocationProblem(
  certificates: readonly X509Certificate[],
  revoked: ReadonlySet<string>,
): string | undefined {
  const serial = certificates.map(({ serialNumber }) => serialNumber).find((one) => revoked.has(one));
  return serial === undefined ? undefined : `transport: certificate serial ${serial.toLowerCase()} revoked`;
}

/**
 * Checks the client's IP address against the certificate's subject alternative names, resolving DNS names. Returns the
 * error message if the certificate has such names and none matches.
 */
export async function addressProblem(
  certificate: X509Certificate,
  address: string,
): Promise<string | undefined> {
  const [addresses, hosts] = [altNames(certificate, "IP Address"), altNames(certificate, "DNS")];
  if (addresses.length > 0) {
    if (isFor(certificate, address)) return undefined;
    if (hosts.length === 0) {
      return `x509: certificate is valid for ${addresses.join(", ")}, not ${address}`;
    }
  }
  if (hosts.length === 0 || (await leadTo(hosts, address))) return undefined;
  return `tls: "${address}" does not match any of DNSNames ${JSON.stringify(hosts).replaceAll('","', '" "')}`;
}

async function leadTo(hosts: readonly string[], address: string): Promise<boolean> {
  const isHere = async (host: string): Promise<boolean> => {
    const found = await names.addresses(host).catch(() => []);
    return found.some((one) => one.address === address);
  };
  const plain = hosts.filter((host) => !host.startsWith("*."));
  if ((await Promise.all(plain.map(isHere))).includes(true)) return true;
  const owners = await dns.reverse(address).catch((): string[] => []);
  return owners.some((owner) =>
    hosts.some((host) => host === owner || (host.startsWith("*.") && owner.endsWith(host.slice(1)))),
  );
}
