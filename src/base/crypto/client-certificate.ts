/** The client certificates that are issued from the cluster secret. `transport/tls/README.md` explains generations. */
import { dayMs } from "../text/duration";
import { type CertificatePair, clientOnlyComment, makeCertificate } from "./certificate";
import { caOf, type CaSecrets, isDerivedCa } from "./secret-ca";

/** How far the clock of the machine that issues a client certificate may be from those of the members. */
const clockToleranceMs = 2 * dayMs;
/** A command that runs for longer gets a new certificate. */
const commandRenewalMs = 3_600_000;
/** Exempts commands from revocation. They have the cluster secret, so they could issue a new certificate anyway. */
const commandGeneration = Number.MAX_SAFE_INTEGER;

interface Parsed {
  readonly comment?: string | undefined;
  readonly x509: { readonly issuer: string | undefined };
}

/** Issues a client certificate for the user `name`. Revoking the user's credentials past `generation` invalidates it. */
export function issueClientCertificate(
  secrets: CaSecrets,
  name: string,
  days: number,
  generation = 0,
): CertificatePair {
  const nowMs = Date.now();
  const [from, until] = [new Date(nowMs - clockToleranceMs), new Date(nowMs + days * dayMs)];
  const comment = `${clientOnlyComment}; generation ${generation}`;
  return makeCertificate(
    { commonName: name, uses: ["client"], from, until, comment },
    caOf(secrets[0]!, "client"),
  );
}

const ofCommands = new WeakMap<CaSecrets, { readonly issuedMs: number; readonly pair: CertificatePair }>();

/** The short-lived certificate with which a command logs in as root. Its key is never stored. */
export function commandCertificate(secrets: CaSecrets): CertificatePair {
  let known = ofCommands.get(secrets);
  if (known === undefined || Math.abs(Date.now() - known.issuedMs) > commandRenewalMs) {
    const pair = issueClientCertificate(secrets, "root", clockToleranceMs / dayMs, commandGeneration);
    known = { issuedMs: Date.now(), pair };
    ofCommands.set(secrets, known);
  }
  return known.pair;
}

/** Returns the generation recorded in the certificate. Certificates from release 0.4.0 have none. */
export function statedGenerationOf({ comment }: Parsed): number | undefined {
  const digits = /; generation (\d+)/.exec(comment ?? "")?.[1];
  return digits === undefined ? undefined : Number(digits);
}

export function isCommandCertificate(certificate: Parsed): boolean {
  return statedGenerationOf(certificate) === commandGeneration;
}

/** The generation of a verified certificate. Undefined if it was not issued from a cluster secret. */
export function generationOf(certificate: Parsed): number | undefined {
  if (!isDerivedCa({ commonName: certificate.x509.issuer?.replace(/^CN=/, "") ?? "" })) return undefined;
  return statedGenerationOf(certificate) ?? 0;
}
