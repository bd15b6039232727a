/** Finds problems in a member's own certificates that would make others reject them, for the log and `--check`. */
import { keyUsageFix, lacksDigitalSignature } from "../../client/x509/key-usage";
import type { Certificate } from "../../client/x509/parse";
import type { TrustStore } from "../../client/x509/trust-store";
import { allowsUsage, isSignedBy, signatureProblem, verifyChain } from "../../client/x509/verify";
import type { TlsSettings } from "../../config/server-options";
import { clientOnlyProblem } from "./client-check";
import type { EndpointKind } from "./rejections";

export interface OwnChain {
  readonly file: string;
  readonly chain: readonly Certificate[];
  readonly usages: readonly ("server" | "client")[];
}

/** One sentence for each problem, with the file and the fix. `ca` is the CA file of the same listener. */
export function ownCertificateWarnings(
  { file, chain, usages }: OwnChain,
  kind: EndpointKind,
  ca: { readonly file: string; readonly trust: TrustStore } | undefined,
): string[] {
  const leaf = chain[0]!;
  const warnings: string[] = [];
  if (lacksDigitalSignature(leaf)) {
    const effect =
      kind === "peer"
        ? "peer connections work, but client certificates without this key usage are rejected"
        : "etcdctl and keelson accept the certificate, but some TLS libraries do not, and client " +
          "certificates without this key usage are rejected";
    warnings.push(`${file} lacks the key usage digitalSignature: ${effect}; ${keyUsageFix}`);
  }
  if (chain.some((one) => one.subject !== one.issuer && signatureProblem(one) !== undefined)) {
    warnings.push(`${file} is signed with SHA-1 or MD5, which is rejected; reissue it with SHA-256`);
  }
  if (usages.includes("server") && leaf.names.dns.length + leaf.names.addresses.length === 0) {
    warnings.push(
      `${file} has no subject alternative names, and the common name is not accepted as a host name; ` +
        "reissue it with a subjectAltName",
    );
  }
  for (const usage of usages.filter((one) => !allowsUsage(leaf, one))) {
    warnings.push(
      `${file} is used as a ${usage} certificate, but is not valid for that purpose; reissue it with the ` +
        `extended key usage ${usage}Auth`,
    );
  }
  if (kind === "peer" && clientOnlyProblem(leaf) !== undefined) {
    warnings.push(`${file} was issued to a client, so members reject it; use the member's peer.crt`);
  }
  // Clients often have another CA than the server, but members normally share theirs.
  if (kind === "peer" && ca !== undefined && warnings.length === 0) {
    const problem = verifyChain(chain, { trust: ca.trust, usage: usages[0]! });
    if (problem !== undefined && problem.code !== "CERT_HAS_EXPIRED") {
      warnings.push(
        `${file} is rejected by members that trust ${ca.file} (${problem.reason}); ` +
          "add the missing CA or intermediate, or reissue the certificate",
      );
    }
  }
  return warnings;
}

const sharedCaFix =
  'Use a separate CA for --peer-trusted-ca-file (see "Separate the peer CA" in the manual; "keelson ' +
  "certs --add-peer-ca\" creates one), or list the members' names in --peer-cert-allowed-cn.";

interface LoadedTls {
  readonly settings: TlsSettings;
  current(): { readonly trust: TrustStore | undefined };
}

/** Describes the risk if a certificate that the client port accepts would also pass on the peer port. */
export function sharedCaWarning(
  client: LoadedTls | undefined,
  peer: LoadedTls | undefined,
): { risk: string; fix: string } | undefined {
  const [clientTrust, peerTrust] = [client?.current().trust, peer?.current().trust];
  if (clientTrust === undefined || peerTrust === undefined) return undefined;
  const { allowedCommonNames, allowedHosts } = peer!.settings;
  if (allowedCommonNames.length + allowedHosts.length > 0) return undefined;
  const shared = clientTrust.anchors.find(
    (anchor) =>
      peerTrust.anchors.some(({ publicKey }) => publicKey === anchor.publicKey) ||
      peerTrust.possibleIssuers(anchor).some((issuer) => isSignedBy(anchor, issuer)),
  );
  if (shared === undefined) return undefined;
  const risk =
    `The client port and the peer port both trust the CA ${JSON.stringify(shared.commonName)}, ` +
    "so a client's certificate may be used to connect as a member and to read or change all data.";
  return { risk, fix: sharedCaFix };
}
