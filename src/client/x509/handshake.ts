/** Verifies the other side of a TLS connection after the handshake. */
import { derChildren, readDer } from "../../base/crypto/der";
import { memberCommonName } from "../../base/crypto/secret-ca";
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

/** A TLS socket of `node:tls` or of `Bun.connect`, after its handshake. */
interface Secured {
  getSession(): unknown;
}

/** The fields of a serialized BoringSSL session that hold the other side's own certificate, and the rest of its chain. */
const certificateTags: ReadonlySet<number> = new Set([0xa3, 0xb3]);

/**
 * The certificates that the other side sent, its own first. They are read from the session, because
 * `getPeerCertificate` may follow only one path of issuers, and omit the others. See `key-usage.ts` for covers.
 */
export function sentChain(socket: Secured, allowsCover: boolean): readonly Certificate[] | CertificateError {
  const session = socket.getSession();
  if (!Buffer.isBuffer(session) || session.length === 0) return [];
  const sent = derChildren(session, readDer(session, 0))
    .flatMap((field) => (certificateTags.has(field.tag) ? derChildren(session, field) : []))
    .slice(0, chainLengthMax);
  // Copies, because the session also holds its secret.
  const chain = parseChain(sent.map(({ at, end }) => Buffer.from(session.subarray(at, end))));
  return chain instanceof CertificateError || !allowsCover ? chain : withoutCover(chain);
}

/** Why the server's certificate is rejected. Undefined if it is valid for `host`, or if `tls` turns the check off. */
export function serverProblem(
  socket: Secured,
  host: string,
  { rejectUnauthorized, ca, verifiedName = host, acceptsAnyName = false }: TlsOptions,
): CertificateError | undefined {
  if (!rejectUnauthorized) return undefined;
  const chain = sentChain(socket, true);
  if (chain instanceof CertificateError) return chain;
  const problem = verifyChain(chain, {
    trust: trustStoreOf(ca),
    usage: "server",
    ...(!acceptsAnyName && { host: verifiedName }),
  });
  if (problem !== undefined) problem.isFromSecret = chain[0]?.commonName === memberCommonName;
  return problem;
}
