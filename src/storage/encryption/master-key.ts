/** Master keys, which wrap the key of the key ring. This file has the interface, and keys that Keelson holds itself. */
import { hkdfSync } from "node:crypto";
import { opaqueLabelOf } from "../../base/text/public-text";
import { utf8Text } from "../../base/bytes";
import { Cipher, keyBytes, Nonces, Place, positionOf } from "../../base/crypto/cipher";
import { EncryptionKeyError } from "../../base/crypto/data-keys";
import { messageOf } from "../../base/errors";
import { keyMistakeOf } from "../../base/files/paste-mistakes";
import { BadText } from "../../base/files/saved-text";
import { onlySecretOf, readSmallFile } from "../../base/files/secret-file";

export interface WrappedKey {
  /** Identifies the master key in messages and in the status. It is not secret. */
  readonly keyId: string;
  readonly ciphertext: Uint8Array;
  /** Whatever else the source needs to unwrap the key. */
  readonly annotations?: Readonly<Record<string, string>>;
}

/** A source of master keys. Client requests never wait for it. Its methods reject if the source is unavailable. */
export interface MasterKey {
  /** Names the source in messages, for example "--encryption-key-file /etc/keelson/key". */
  readonly source: string;
  /** The id of the key that {@link wrap} uses now. */
  currentId(): Promise<string>;
  wrap(key: Uint8Array): Promise<WrappedKey>;
  /** Resolves with undefined if this source does not have the master key `wrapped.keyId`. */
  unwrap(wrapped: WrappedKey): Promise<Uint8Array | undefined>;
}

/** The source of a master key has failed, and may work later. A starting member waits for it. */
export class MasterKeyUnavailableError extends EncryptionKeyError {}

/** A healthy plugin with another key has failed to decrypt. It lacks the key, unless the failure is temporary. */
export class DecryptRefusedError extends EncryptionKeyError {}

/** Shortens the error text of another program, and hides everything in it that may be a key or a token. */
export function quotable(text: string): string {
  return text.replaceAll(/[\w+/=-]{40,}/g, "[hidden]").slice(0, 300);
}

/** A master key whose bytes this process has. Its id depends only on those bytes. */
export interface LocalMasterKey extends MasterKey {
  readonly id: string;
}

export function localMasterKey(material: Uint8Array, source: string, nonces = new Nonces()): LocalMasterKey {
  const derive = (purpose: string, bytes: number) =>
    new Uint8Array(hkdfSync("sha256", material, "", `keelson master key ${purpose}`, bytes));
  const keyId = derive("id", 8).toHex();
  const cipher = new Cipher(derive("wrapping", keyBytes), nonces);
  return {
    source,
    id: keyId,
    currentId: async () => keyId,
    wrap: async (key) => ({ keyId, ciphertext: cipher.encrypt(0, key, positionOf(Place.ringKey)) }),
    unwrap: async (wrapped) =>
      wrapped.keyId === keyId ? cipher.decrypt(wrapped.ciphertext, positionOf(Place.ringKey)) : undefined,
  };
}

/**
 * Parses 32 bytes in hexadecimal, in base64 or raw.
 * @throws {EncryptionKeyError} that never quotes the content.
 */
export function parseMasterKey(content: Uint8Array, source: string): Uint8Array {
  // Random bytes are almost never valid UTF-8, and a password of 32 characters must not pass as a key.
  if (content.length === keyBytes && utf8Text(content) === undefined) return content;
  let cause = "";
  try {
    const text = onlySecretOf(content, "key").trim();
    if (/^[\da-f]{64}$/i.test(text)) return Uint8Array.fromHex(text);
    if (/^[\w+/-]{43}=?$/.test(text)) return Buffer.from(text, "base64");
    const mistake = keyMistakeOf(text);
    if (mistake !== undefined) cause = ` (the key ${mistake})`;
  } catch (error) {
    if (!(error instanceof BadText)) throw error;
    // Raw bytes of the wrong length need no advice about text encodings.
    if (utf8Text(content) !== undefined) cause = ` (${error.message})`;
    else if (content.length === keyBytes + 1 && content.at(-1) === 0x0a)
      cause = " (a newline follows the raw bytes; remove it)";
  }
  throw new EncryptionKeyError(
    `${source}: invalid key: expected ${keyBytes} random bytes, as 64 hexadecimal digits, base64 or raw bytes${cause}`,
  );
}

/** Reads a key file once. `flag` is the flag that names it. @throws {EncryptionKeyError} */
export function readMasterKeyFile(path: string, flag: string): LocalMasterKey {
  const source = `${flag} ${path}`;
  let content: Uint8Array;
  try {
    content = readSmallFile(path);
  } catch (error) {
    throw new EncryptionKeyError(`${source}: cannot read the key: ${messageOf(error)}`);
  }
  return localMasterKey(parseMasterKey(content, source), source);
}

/** A KMS chooses its own ids, which can name an account or a URL. Other ids are already digests. */
export function publicKeyIdOf(id: string): string {
  return id.startsWith("kms:") ? `kms:${opaqueLabelOf(id)}` : id;
}
