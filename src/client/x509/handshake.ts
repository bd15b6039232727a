/** Verifies the other side of a TLS connection after the handshake. */
import type { TlsOptions } from "../tls";
import { withoutCover } from "./key-usage";
import type { Certificate } from "./parse";
import { trustStoreOf } from "./trust-store";
import { CertificateError, chainLengthMax, parseChain, verifyChain } from "./verify";

/**
 * Options for every outgoing handshake. The caller must follow it with `serverProblem`. The runtime's default curves
 * lack P-521, which TLS 1.2 needs for a server with such a key.
 */
export const handshakeOptions = {
  rejectUnauthorized: false,
  // The runtime would parse the CA file for each connection, for a verdict that nobody reads.
  ca: undefined,
  ecdhCurve: "X25519MLKEM768:X25519:P-256:P-384:P-521",
} as const;

/** The result of `getPeerCertificate`. The runtime links the certificates in the order in which they were sent. */
export interface SentCertificate {
  readonly raw?: Buffer;
  readonly issuerCertificate?: SentCertificate;
}

/** The certificates that the other side sent, its own first. See `key-usage.ts` for covers. */
export function sentChain(
  first: SentCertificate | null | undefined,
  allowsCover: boolean,
): readonly Certificate[] | CertificateError {
  // A root certificate links to itself.
  const sent = new Set<SentCertificate>();
  for (let at = first; at?.raw !== undefined && !sent.has(at); at = at.issuerCertificate) {
    if (sent.add(at).size === chainLengthMax) break;
  }
  const chain = parseChain([...sent].map(({ raw }) => raw!));
  return chain instanceof CertificateError || !allowsCover ? chain : withoutCover(chain);
}

/** Why the server's certificate is rejected. Undefined if it is valid for `host`, or if `tls` turns the check off. */
export function serverProblem(
  first: SentCertificate | null | undefined,
  host: string,
  { rejectUnauthorized, ca, verifiedName = host, acceptsAnyName = false }: TlsOptions,
): CertificateError | undefined {
  if (!rejectUnauthorized) return undefined;
  const chain = sentChain(first, true);
  if (chain instanceof CertificateError) return chain;
  return verifyChain(chain, {
    trust: trustStoreOf(ca),
    usage: "server",
    ...(!acceptsAnyName && { host: verifiedName }),
  });
}
