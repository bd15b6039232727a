/** The X25519 keys of age: a recipient is a public key (`age1…`), and an identity is a private key. */
import { randomBytes } from "node:crypto";
import { messageOf } from "../../errors";
import { pasteMistakeOf, wrongFileOf } from "../../files/paste-mistakes";
import { readSavedText } from "../../files/saved-text";
import { readSmallFile, secretLinesOf } from "../../files/secret-file";
import { pathOrHidden } from "../../files/secret-path";
import { AgeError } from "./age-error";
import { decodeBech32, encodeBech32 } from "./bech32";
import { keyBytes, publicKeyOf, sharedSecret } from "./primitives";

const recipientsMax = 16;
const identitiesMax = 64;
const recipientPrefix = "age";
const identityPrefix = "age-secret-key-";
/** PEM blocks, which hold SSH keys or encrypted identities, and the identities of plugins and post-quantum keys. */
const unsupportedKeys = /-----BEGIN[^]*?(?:-----END[A-Z ]*-----|$)|AGE-(?:PLUGIN|SECRET-KEY-PQ)-[^\s,]*/g;

/** A private key and its public key. An identity is plain data, so it can be sent to a Worker. */
export interface Identity {
  readonly recipient: string;
  readonly secret: Uint8Array;
}

/** Creates a key pair. `text` is the content of an identity file, as `age-keygen` writes it. */
export function generateIdentity(): { readonly recipient: string; readonly text: string } {
  const { recipient, secret } = identityOf(randomBytes(keyBytes));
  const created = new Date().toISOString().replace(/\.\d+/, "");
  const key = identityText({ recipient, secret });
  return { recipient, text: `# created: ${created}\n# public key: ${recipient}\n${key}\n` };
}

export function identityText({ secret }: Identity): string {
  return encodeBech32(identityPrefix, secret).toUpperCase();
}

export function containsIdentity(text: string): boolean {
  return /AGE-SECRET-KEY-(?:PQ-)?1/i.test(text);
}

function identityOf(secret: Uint8Array): Identity {
  return { recipient: encodeBech32(recipientPrefix, publicKeyOf(secret)), secret };
}

/** Decodes a recipient into its X25519 public key. Error messages refer to the input as `place`. @throws {AgeError} */
export function decodeRecipient(text: string, place = "the recipient"): Uint8Array {
  if (containsIdentity(text))
    throw badKey(`${place} is a private key; use its public key (age1...), which age-keygen -y prints`);
  if (/^(?:ssh-|age1[a-z]+1)/.test(text))
    throw badKey(`${place} is an SSH, plugin or post-quantum key; only X25519 keys (age1...) are supported`);
  const key = text.length < 100 ? decodeBech32(recipientPrefix, text) : undefined;
  if (key?.length === keyBytes && sharedSecret(randomBytes(keyBytes), key) !== undefined) return key;
  throw badKey(`${place} is not a valid age public key (age1 and 58 more characters); copy it again`);
}

/** Redacts a private key that was entered as a recipient. The prefix is kept, so validation fails in the same way. */
export function withoutIdentity(text: string): string {
  return text.replace(/.+/g, (line) => (containsIdentity(line) ? "AGE-SECRET-KEY-1…" : line));
}

/** Validates recipients, and returns them sorted and without duplicates. @throws {AgeError} */
export function parseRecipients(texts: readonly string[]): string[] {
  const recipients = [...new Set(texts.map((text) => text.trim()))];
  if (recipients.length > recipientsMax) throw badKey(`at most ${recipientsMax} recipients are allowed`);
  for (const [at, text] of recipients.entries()) decodeRecipient(text, `recipient ${at + 1}`);
  return recipients.sort();
}

/**
 * Parses the content of an identity file, or identities separated by spaces or commas. Keys of other types beside
 * them are skipped, because no backup can be encrypted to those.
 * @throws {AgeError}
 */
export function parseIdentities(given: string): Identity[] {
  const text = given.replace(unsupportedKeys, "");
  if (given.startsWith("age-encryption.org") || (text !== given && !/AGE-SECRET-KEY-1/i.test(text))) {
    throw badKey(
      "SSH, plugin, post-quantum and passphrase-protected identities are not supported; use an X25519 key " +
        "(AGE-SECRET-KEY-1...) from age-keygen",
    );
  }
  // A single-line input field joins the lines of a pasted file, so a key can follow a comment.
  const lines = text.includes("\n") ? keyLinesOf(text) : [text.replace(/^\s*#.*?(?=AGE-SECRET-KEY-|$)/, "")];
  const words = lines.flatMap((line) => line.match(/[^\s,]+/g) ?? []);
  if (words.length === 0) throw badKey("no identity (AGE-SECRET-KEY-1...) found");
  if (words.length > identitiesMax) throw badKey(`at most ${identitiesMax} identities are allowed`);
  return words.map((word, at) => {
    const secret = word.length < 100 ? decodeBech32(identityPrefix, word.toLowerCase()) : undefined;
    if (secret?.length === keyBytes) return identityOf(secret);
    const line = lines.find((one) => one.includes(word))!;
    const mistake = word.startsWith("age1")
      ? undefined
      : (wrongFileOf(text) ?? identityMistakeOf(line === "{" ? text : line));
    if (mistake !== undefined)
      throw badKey(`identity ${at + 1} is not a valid age private key: it ${mistake}`);
    const problem = word.startsWith("age1") ? "is a public key" : "is not a valid age private key";
    throw badKey(`identity ${at + 1} ${problem}; expected AGE-SECRET-KEY-1 and 58 more characters`);
  });
}

function identityMistakeOf(line: string): string | undefined {
  const length = /^AGE-SECRET-KEY-1(\w*)$/.exec(line.trim())?.[1]!.length;
  if (length === undefined) return pasteMistakeOf(line);
  return length < 58 ? "is truncated or wrapped; copy it again as one line" : undefined;
}

/** @throws {AgeError} */
export function readIdentityFile(path: string): Identity[] {
  return readKeyFile(path, (text) => parseIdentities(`${text}\n`));
}

/** Reads one recipient from each line. @throws {AgeError} */
export function readRecipientsFile(path: string): string[] {
  return readKeyFile(path, (text) => {
    const lines = keyLinesOf(text);
    if (lines.length === 0) throw badKey("no recipient (age1...) found");
    return parseRecipients(lines);
  });
}

function keyLinesOf(text: string): string[] {
  return secretLinesOf(text).map((line) => line.trim());
}

function readKeyFile<Keys>(given: string, parse: (text: string) => Keys): Keys {
  const path = pathOrHidden(given);
  try {
    const bytes = readSmallFile(path);
    const start = bytes.toString("latin1", 0, 32);
    return parse(start.startsWith("age-encryption.org") ? start : readSavedText(bytes));
  } catch (error) {
    throw badKey(`${path}: ${messageOf(error)}`);
  }
}

function badKey(message: string): AgeError {
  return new AgeError("bad-key", message);
}
