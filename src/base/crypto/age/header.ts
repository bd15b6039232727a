/** The header of an age file (age-encryption.org/v1): the file key, wrapped for each recipient, and a MAC. */
import { createHmac, randomBytes, timingSafeEqual } from "node:crypto";
import { AgeError } from "./age-error";
import { decodeRecipient, type Identity } from "./keys";
import { cipherOf, deriveKey, keyBytes, nonceBytes, publicKeyOf, sharedSecret, tagBytes } from "./primitives";

export const fileKeyBytes = 16;
const versionLine = "age-encryption.org/v1";
const armorLine = "-----BEGIN AGE ENCRYPTED FILE-----";
/** {@link isAgeFile} needs this many bytes. */
export const magicBytes = armorLine.length;
const headerBytesMax = 64 * 1024;
/** Limits the work that a header can cause: each stanza costs one key exchange per identity. */
const stanzasMax = 128;
const bodyColumns = 64;
const macMark = "---";

interface Stanza {
  readonly words: readonly string[];
  readonly body: Buffer<ArrayBuffer>;
}

export function isAgeFile(start: Uint8Array): boolean {
  const text = Buffer.from(start.subarray(0, magicBytes)).toString("latin1");
  return text.startsWith("age-encryption.org/") || text === armorLine;
}

export async function encodeHeader(
  fileKey: Buffer<ArrayBuffer>,
  recipients: readonly string[],
): Promise<Buffer> {
  if (recipients.length === 0) throw new Error("an age file requires a recipient");
  let text = `${versionLine}\n`;
  for (const recipient of recipients) {
    const publicKey = decodeRecipient(recipient);
    const ephemeral = randomBytes(keyBytes);
    const share = publicKeyOf(ephemeral);
    const cipher = await wrappingCipher(sharedSecret(ephemeral, publicKey)!, share, publicKey);
    const wrapped = await cipher.encrypt(new Uint8Array(nonceBytes), fileKey);
    text += `-> X25519 ${toBase64(share)}\n${toBase64(wrapped)}\n`;
  }
  text += macMark;
  return Buffer.from(`${text} ${toBase64(macOf(fileKey, text))}\n`);
}

/** The length of the header at the start of `bytes`. Undefined if more bytes are needed. @throws {AgeError} */
export function headerLength(bytes: Buffer): number | undefined {
  if (bytes.toString("latin1", 0, magicBytes) === armorLine)
    throw new AgeError("unsupported", "is ASCII-armored, which is not supported; decrypt it with age first");
  const macAt = bytes.indexOf(`\n${macMark} `);
  const end = macAt < 0 ? -1 : bytes.indexOf("\n", macAt + 1);
  if ((end < 0 ? bytes.length : end) > headerBytesMax) throw badHeader();
  return end < 0 ? undefined : end + 1;
}

/** Returns the file key, after verifying the header's MAC. @throws {AgeError} */
export async function openHeader(header: Buffer, identities: readonly Identity[]): Promise<Uint8Array> {
  const text = header.toString("latin1");
  const macAt = text.lastIndexOf(" ");
  const mac = fromBase64(text.slice(macAt + 1, -1));
  const stanzas = parseStanzas(text.slice(0, macAt).split("\n"));
  if (stanzas.some(({ words }) => words[0] === "scrypt"))
    throw new AgeError("unsupported", "is protected by a passphrase; decrypt it with age first");
  for (const { words, body } of stanzas) {
    if (words[0] !== "X25519") continue;
    const share = fromBase64(words[1] ?? "");
    if (words.length !== 2 || share.length !== keyBytes || body.length !== fileKeyBytes + tagBytes)
      throw badHeader();
    for (const { secret } of identities) {
      const shared = sharedSecret(secret, share);
      if (shared === undefined) throw badHeader();
      const cipher = await wrappingCipher(shared, share, publicKeyOf(secret));
      const fileKey = await cipher.decrypt(new Uint8Array(nonceBytes), body);
      if (fileKey === undefined) continue;
      const expected = macOf(fileKey, text.slice(0, macAt));
      if (mac.length !== expected.length || !timingSafeEqual(mac, expected)) throw badHeader();
      return fileKey;
    }
  }
  throw new AgeError(
    "no-identity",
    identities.length === 0
      ? "is encrypted, and no identity was specified"
      : `is not encrypted to the specified identity (${identities.map((one) => one.recipient).join(", ")})`,
  );
}

function parseStanzas(lines: string[]): Stanza[] {
  if (lines.shift() !== versionLine || lines.pop() !== macMark) throw badHeader();
  const stanzas: Stanza[] = [];
  for (let at = 0; at < lines.length;) {
    const first = lines[at++]!;
    if (!/^->(?: [!-~]+)+$/.test(first) || stanzas.length === stanzasMax) throw badHeader();
    let body = "";
    // A stanza's body ends with the first line that is shorter than `bodyColumns`.
    for (let isFull = true; isFull;) {
      const line = lines[at++];
      if (line === undefined || line.length > bodyColumns) throw badHeader();
      body += line;
      isFull = line.length === bodyColumns;
    }
    stanzas.push({ words: first.split(" ").slice(1), body: fromBase64(body) });
  }
  return stanzas;
}

/** Each wrapping key is used once, so its nonce is zero. */
function wrappingCipher(shared: Uint8Array, share: Uint8Array, publicKey: Uint8Array) {
  return cipherOf(deriveKey(shared, Buffer.concat([share, publicKey]), `${versionLine}/X25519`));
}

function macOf(fileKey: Uint8Array, text: string): Buffer {
  return createHmac("sha256", deriveKey(fileKey, new Uint8Array(), "header"))
    .update(text, "latin1")
    .digest();
}

function toBase64(bytes: Uint8Array): string {
  return bytes.toBase64({ omitPadding: true });
}

/** The format allows only the canonical encoding. */
function fromBase64(text: string): Buffer<ArrayBuffer> {
  const bytes = Buffer.from(text, "base64");
  if (toBase64(bytes) !== text) throw badHeader();
  return bytes;
}

function badHeader(): AgeError {
  return new AgeError("damaged", "is damaged: its age header is invalid");
}
