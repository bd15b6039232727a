/**
 * Authenticated encryption of stored payloads with AES-256-GCM. `storage/encryption/README.md` has the design.
 *
 *     key id (1) │ nonce (12) │ ciphertext │ tag (16)
 */
import {
  createCipheriv,
  createDecipheriv,
  createSecretKey,
  type KeyObject,
  randomFillSync,
} from "node:crypto";

export const keyBytes = 32;
const nonceBytes = 12;
const tagBytes = 16;
const ciphertextStart = 1 + nonceBytes;
/** Bytes that encryption adds to a payload. */
export const cipherOverheadBytes = ciphertextStart + tagBytes;
const algorithm = "aes-256-gcm";

/** The kinds of encrypted payloads. The numbers are part of the stored format. */
export const Place = {
  row: 1,
  setting: 2,
  result: 3,
  log: 4,
  index: 5,
  file: 6,
  keyRing: 7,
  ringKey: 8,
} as const;
export type Place = (typeof Place)[keyof typeof Place];

const numbers = new Float64Array(5);
const numberBytes = new Uint8Array(numbers.buffer);

/**
 * Returns the associated data (AAD) for a payload, so that decryption fails if the payload is moved to another
 * position. The result is valid until the next call.
 */
export function positionOf(place: Place, a = 0, b = 0, c = 0, d = 0): Uint8Array {
  numbers[0] = place;
  numbers[1] = a;
  numbers[2] = b;
  numbers[3] = c;
  numbers[4] = d;
  return numberBytes;
}

/** Like {@link positionOf}, for a position that includes a name. */
export function namedPositionOf(place: Place, name: Uint8Array, a = 0, b = 0): Uint8Array {
  return Buffer.concat([positionOf(place, a, b), name]);
}

/** Fills `target` with random bytes that cannot be predicted. The simulator supplies its own. */
export type FillRandom = (target: Uint8Array) => void;

const fillSystemRandom: FillRandom = (target) => void randomFillSync(target);

/** Nonces are random, so no stored state is needed to keep them unique. They are drawn in bulk, which is cheaper. */
export class Nonces {
  readonly #pool = new Uint32Array((256 * nonceBytes) / 4);
  #at = this.#pool.length;
  readonly #words = new Uint32Array(nonceBytes / 4);
  readonly #nonce = new Uint8Array(this.#words.buffer);

  constructor(readonly fillRandom: FillRandom = fillSystemRandom) {}

  /** The result is valid until the next call. */
  next(): Uint8Array {
    const pool = this.#pool;
    if (this.#at === pool.length) {
      this.fillRandom(new Uint8Array(pool.buffer));
      this.#at = 0;
    }
    for (let word = 0; word < nonceBytes / 4; word++) this.#words[word] = pool[this.#at++]!;
    return this.#nonce;
  }
}

/** Copying a nonce or tag into these buffers is cheaper than calling `subarray`. */
const nonceScratch = new Uint8Array(new ArrayBuffer(nonceBytes));
const tagScratch = new Uint8Array(new ArrayBuffer(tagBytes));

const rowScratch = new Uint8Array(new ArrayBuffer(1024));

/**
 * Returns `bytes[start, end)`, which is valid until the next call. Small arrays are copied to a scratch buffer first.
 * The first `subarray` call on a new array makes the runtime create an `ArrayBuffer` for that array, which costs more
 * than copying a kilobyte.
 */
function viewOf(bytes: Uint8Array, start: number, end: number): Uint8Array {
  if (bytes.length > rowScratch.length) return bytes.subarray(start, end);
  rowScratch.set(bytes);
  return rowScratch.subarray(start, end);
}

export class Cipher {
  /** A `KeyObject` is not parsed again for each payload, and is not printed by a logger. */
  readonly #key: KeyObject;
  readonly #nonces: Nonces;

  constructor(key: Uint8Array, nonces: Nonces) {
    this.#key = createSecretKey(key);
    this.#nonces = nonces;
  }

  /** The result begins with `headerBytes` zeros, which the caller may fill. */
  encrypt(
    keyId: number,
    payload: Uint8Array,
    position: Uint8Array,
    headerBytes = 0,
  ): Uint8Array<ArrayBuffer> {
    const sealed = new Uint8Array(headerBytes + payload.length + cipherOverheadBytes);
    this.encryptInto(sealed, headerBytes, keyId, payload, position);
    return sealed;
  }

  /** Returns the offset after the last byte. */
  encryptInto(
    target: Uint8Array,
    offset: number,
    keyId: number,
    payload: Uint8Array,
    position: Uint8Array,
  ): number {
    const nonce = this.#nonces.next();
    const cipher = createCipheriv(algorithm, this.#key, nonce);
    cipher.setAAD(position);
    const tagStart = offset + ciphertextStart + payload.length;
    target[offset] = keyId;
    target.set(nonce, offset + 1);
    target.set(cipher.update(payload), offset + ciphertextStart);
    cipher.final();
    target.set(cipher.getAuthTag(), tagStart);
    return tagStart + tagBytes;
  }

  /**
   * Decrypts the payload that begins at `start`. Returns undefined if the payload was altered or truncated, or belongs
   * to another position or key.
   */
  decrypt(sealed: Uint8Array, position: Uint8Array, start = 0): Uint8Array | undefined {
    if (sealed.length - start < cipherOverheadBytes) return undefined;
    const tagStart = sealed.length - tagBytes;
    for (let at = 0; at < nonceBytes; at++) nonceScratch[at] = sealed[start + 1 + at]!;
    for (let at = 0; at < tagBytes; at++) tagScratch[at] = sealed[tagStart + at]!;
    const decipher = createDecipheriv(algorithm, this.#key, nonceScratch);
    decipher.setAAD(position);
    decipher.setAuthTag(tagScratch);
    const payload = decipher.update(viewOf(sealed, start + ciphertextStart, tagStart));
    try {
      decipher.final();
    } catch {
      return undefined;
    }
    return payload;
  }
}
