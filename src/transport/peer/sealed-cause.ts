/**
 * Tells a holder of the cluster secret why the member is waiting. A waiting process has no users, and may have no TLS. So
 * question and answer are sealed with the secret: a stranger gets nothing against which it could test guesses, and
 * a recorded question yields only an answer that it cannot read.
 */
import { hkdfSync } from "node:crypto";
import { emptyBytes } from "../../base/bytes";
import { Cipher, keyBytes, Nonces } from "../../base/crypto/cipher";
import { firstKeyId } from "../../base/crypto/seal";
import type { RestClient } from "../../client/rest-client";

/** Carries the question. The answer is the field `sealedCause` of the problem document. */
export const causeHeader = "keelson-cause";
const nonces = new Nonces();

/** Questions use an empty salt. Answers use the question as their salt, so that an old answer cannot be replayed. */
const cipherOf = (secret: Uint8Array, salt: string): Cipher =>
  new Cipher(new Uint8Array(hkdfSync("sha256", secret, salt, "keelson waiting cause", keyBytes)), nonces);
const seal = (cipher: Cipher, text: string): string =>
  cipher.encrypt(firstKeyId, Buffer.from(text), emptyBytes).toBase64();
const open = (cipher: Cipher, sealed: string) => cipher.decrypt(Buffer.from(sealed, "base64"), emptyBytes);

/** Undefined unless `question` was sealed with one of `secrets`. */
export function sealCause(
  secrets: readonly Uint8Array[],
  question: string,
  cause: string,
): string | undefined {
  const secret = secrets.find((one) => open(cipherOf(one, ""), question) !== undefined);
  return secret && seal(cipherOf(secret, question), cause);
}

/** Asks a member why it is waiting. Returns undefined if it is not waiting, or has none of `secrets`. */
export async function askCause(
  client: RestClient,
  secrets: readonly Uint8Array[],
): Promise<string | undefined> {
  for (const secret of secrets) {
    const question = seal(cipherOf(secret, ""), "");
    const asked = client.request("GET", "/status", undefined, { headers: { [causeHeader]: question } });
    const sealed = (await asked.catch(() => undefined))?.problem?.sealedCause;
    if (typeof sealed === "string")
      return new TextDecoder().decode(open(cipherOf(secret, question), sealed)) || undefined;
  }
  return undefined;
}
