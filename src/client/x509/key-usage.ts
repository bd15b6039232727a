/**
 * Lets members use certificates whose key usage lacks `digitalSignature`. Go ignores that extension, but the
 * runtime aborts a handshake whose first certificate lacks the bit. So such a member sends a self-signed cover
 * certificate for the same key first, and the other side drops it. The handshake proves possession of the key
 * either way, and the real certificate is verified as usual.
 */
import { createPublicKey, type KeyObject } from "node:crypto";
import { signCertificate } from "../../base/crypto/certificate";
import { type Certificate, keyUsageBit } from "./parse";

export const keyUsageFix = "reissue it with keyUsage=digitalSignature,keyEncipherment";

/**
 * Keelson's clients list this among their ALPN protocols, to say that they understand a cover. It is never selected.
 * Other clients get the real certificate first.
 */
export const coverProtocol = "keelson-cover";

export function lacksDigitalSignature({ keyUsage }: Certificate): boolean {
  return keyUsage !== undefined && (keyUsage & keyUsageBit.digitalSignature) === 0;
}

/** The PEM text to send before `leaf`. Empty if the certificate needs no cover. */
export function coverFor(leaf: Certificate, key: KeyObject): string {
  if (!lacksDigitalSignature(leaf)) return "";
  return signCertificate(
    {
      commonName: "keelson key usage cover",
      uses: ["server", "client"],
      from: new Date(leaf.notBeforeMs),
      until: new Date(leaf.notAfterMs),
    },
    createPublicKey(key),
    { key: String(key.export({ type: "pkcs8", format: "pem" })) },
  );
}

/** Drops the first certificate of a chain if it is a cover for the second. */
export function withoutCover(chain: readonly Certificate[]): readonly Certificate[] {
  const [first, second] = chain;
  const isCovered =
    second !== undefined && lacksDigitalSignature(second) && first!.publicKey === second.publicKey;
  return isCovered ? chain.slice(1) : chain;
}
