/** The data keys of a member, in memory that its Workers share. `storage/encryption/key-ring.ts` stores them. */
import { Cipher, type FillRandom, keyBytes, Nonces } from "./cipher";
import { firstKeyId, plainKeyId } from "./seal";

/** The number of key ids, from `firstKeyId` to 255. */
export const keyIdCount = 128;
export const fingerprintBytes = 8;

/** Thrown if a required key was not provided, or if the key ring cannot be read. It never indicates damaged data. */
export class EncryptionKeyError extends Error {
  override readonly name = "EncryptionKeyError";
}

/** The same key has the same fingerprint on every member, while its one-byte id may differ. It is not secret. */
export function fingerprintOf(material: Uint8Array): string {
  const hasher = new Bun.CryptoHasher("sha256", material).update("keelson data key fingerprint");
  return hasher.digest("hex").slice(0, 2 * fingerprintBytes);
}

export class DataKey extends Cipher {
  readonly fingerprint: string;
  readonly #material: Uint8Array;
  readonly #uses: Float64Array;

  constructor(
    /** The key's id in this member's key ring and log. */
    readonly id: number,
    material: Uint8Array,
    nonces: Nonces,
    uses: Float64Array,
  ) {
    super(material, nonces);
    this.fingerprint = fingerprintOf(material);
    this.#material = material;
    this.#uses = uses;
  }

  /**
   * How many payloads the key has encrypted. The count may be slightly low, because threads update it without a lock.
   */
  get uses(): number {
    return this.#uses[0]!;
  }

  override encryptInto(
    target: Uint8Array,
    offset: number,
    keyId: number,
    payload: Uint8Array,
    position: Uint8Array,
  ) {
    this.#uses[0]!++;
    return super.encryptInto(target, offset, keyId, payload, position);
  }

  /**
   * Returns the raw key, to store it in the key ring or to send it to a member that receives data encrypted with it.
   */
  reveal(): Uint8Array {
    return this.#material;
  }
}

export interface StoredDataKey {
  readonly id: number;
  readonly material: Uint8Array;
  readonly uses: number;
}

/** Indexes into the header of the shared memory. The version is odd while the keys are being changed. */
const versionAt = 0;
const activeIdAt = 1;
const headerBytes = 8;
const usesBytes = 8 * keyIdCount;

/** Only the main thread changes the keys. A Worker sees each change at its next lookup. */
export class DataKeys {
  readonly nonces: Nonces;
  readonly #header: Int32Array;
  readonly #uses: Float64Array;
  /** All zeros where an id is unused. */
  readonly #materials: Uint8Array;
  #version = 0;
  #keys = new Map<number, DataKey>();
  #active: DataKey | undefined;

  constructor(
    /** Send this to a Worker, which passes it to this constructor. */
    readonly shared = new SharedArrayBuffer(headerBytes + usesBytes + keyIdCount * keyBytes),
    fillRandom?: FillRandom,
  ) {
    this.nonces = new Nonces(fillRandom);
    this.#header = new Int32Array(shared, 0, headerBytes / 4);
    this.#uses = new Float64Array(shared, headerBytes, keyIdCount);
    this.#materials = new Uint8Array(shared, headerBytes + usesBytes);
  }

  /** The key that encrypts new data. Undefined while encryption is off. */
  get active(): DataKey | undefined {
    this.#refresh();
    return this.#active;
  }

  all(): DataKey[] {
    this.#refresh();
    return [...this.#keys.values()];
  }

  withId(id: number): DataKey | undefined {
    this.#refresh();
    return this.#keys.get(id);
  }

  /** @throws {EncryptionKeyError} that says that `what` needs the key. */
  withFingerprint(fingerprint: string, what: string): DataKey {
    const key = this.all().find((one) => one.fingerprint === fingerprint);
    if (key !== undefined) return key;
    throw new EncryptionKeyError(
      `${what} is encrypted with data key ${fingerprint}, which is not available: decrypting it requires ` +
        "keyring.json from the original data directory and the matching master key (--encryption-key-file)",
    );
  }

  /** Replaces all keys. A key that stays keeps its count of uses. */
  set(keys: readonly StoredDataKey[], activeId: number): void {
    const before = new Map(this.all().map((key) => [key.id, key.fingerprint]));
    Atomics.add(this.#header, versionAt, 1);
    this.#materials.fill(0);
    for (const { id, material, uses } of keys) {
      this.#materials.set(material, (id - firstKeyId) * keyBytes);
      if (before.get(id) !== fingerprintOf(material)) this.#uses[id - firstKeyId] = uses;
    }
    this.#header[activeIdAt] = activeId;
    Atomics.add(this.#header, versionAt, 1);
  }

  #refresh(): void {
    while (Atomics.load(this.#header, versionAt) !== this.#version) this.#load();
  }

  #load(): void {
    const version = Atomics.load(this.#header, versionAt);
    if (version % 2 === 1) return;
    const materials = this.#materials.slice();
    const activeId = this.#header[activeIdAt]!;
    if (Atomics.load(this.#header, versionAt) !== version) return;
    const keys = new Map<number, DataKey>();
    for (let slot = 0; slot < keyIdCount; slot++) {
      const id = firstKeyId + slot;
      const material = materials.subarray(slot * keyBytes, (slot + 1) * keyBytes);
      if (material.every((byte) => byte === 0)) continue;
      const known = this.#keys.get(id);
      const isKnown = known !== undefined && Buffer.compare(known.reveal(), material) === 0;
      const uses = this.#uses.subarray(slot, slot + 1);
      keys.set(id, isKnown ? known : new DataKey(id, material.slice(), this.nonces, uses));
    }
    this.#keys = keys;
    this.#active = activeId === plainKeyId ? undefined : keys.get(activeId);
    this.#version = version;
  }
}

/** For data that is not encrypted. */
export const noKeys = new DataKeys();

/**
 * Keys for temporary copies: `known`, and a random active key that is never stored. What a killed process leaves behind
 * is therefore unreadable.
 */
export function throwawayKeys(known: DataKeys = noKeys): DataKeys {
  const materials = [
    ...known.all().map((key) => key.reveal()),
    crypto.getRandomValues(new Uint8Array(keyBytes)),
  ];
  const stored = materials.map((material, at) => ({ id: firstKeyId + at, material, uses: 0 }));
  const keys = new DataKeys();
  keys.set(stored, stored.at(-1)!.id);
  return keys;
}
