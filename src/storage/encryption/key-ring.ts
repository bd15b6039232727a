/** The durable data keys of a data directory. Each change is on disk before it takes effect. */
import { Cipher, type FillRandom, keyBytes } from "../../base/crypto/cipher";
import {
  type DataKey,
  DataKeys,
  EncryptionKeyError,
  fingerprintOf,
  keyIdCount,
} from "../../base/crypto/data-keys";
import { firstKeyId, plainKeyId } from "../../base/crypto/seal";
import type { Disk } from "../../base/ports";
import {
  DecryptRefusedError,
  type MasterKey,
  MasterKeyUnavailableError,
  type WrappedKey,
} from "./master-key";
import {
  hasRingFile,
  noMasterKeyId,
  openContent,
  readRingFile,
  removeRingFile,
  type RingContent,
  sealContent,
  unreadableRing,
  writeRingFile,
} from "./ring-file";

export interface MasterKeys {
  /** Absent if the data is not to be encrypted. */
  readonly masterKey?: MasterKey | undefined;
  /**
   * Used only to unwrap the ring key. It is set while the master key is being rotated or encryption is being disabled.
   */
  readonly oldMasterKey?: MasterKey | undefined;
}

interface KeyRingOptions extends MasterKeys {
  readonly directory: string;
  readonly disk: Disk;
  readonly fillRandom?: FillRandom | undefined;
}

interface RingKey {
  readonly cipher: Cipher;
  readonly wrapped: WrappedKey;
}

/** The stored use count is an overestimate by up to this much, so that it rarely has to be written. */
const usesStep = 2 ** 22;
const emptyContent: RingContent = { keys: [], activeId: plainKeyId, isLogCurrent: true };

export class KeyRing {
  readonly keys: DataKeys;
  readonly #options: KeyRingOptions;
  /** Undefined until one is needed. */
  #ringKey: RingKey | undefined;
  #isVerified = false;
  #content = emptyContent;
  #isStored = false;
  #lastChange: Promise<unknown> = Promise.resolve();

  private constructor(options: KeyRingOptions) {
    this.#options = options;
    this.keys = new DataKeys(undefined, options.fillRandom);
  }

  /**
   * Reads the key ring of a directory. Writes nothing. A directory without one gets an empty ring.
   * @throws {EncryptionKeyError} if the ring is unreadable, or needs another master key.
   */
  static async open(options: KeyRingOptions): Promise<KeyRing> {
    const { directory, disk } = options;
    const ring = new KeyRing(options);
    const isStored = hasRingFile(directory, disk);
    // The previous process may have ended before its last change of the file was durable.
    if (isStored || options.oldMasterKey !== undefined) disk.syncDirectory(directory);
    if (!isStored) return ring;
    const { wrapped, sealedContent } = readRingFile(directory, disk);
    const { material, source } = await unwrap(wrapped, options);
    const cipher = material.length === keyBytes ? new Cipher(material, ring.keys.nonces) : undefined;
    const content = cipher && openContent(sealedContent, cipher);
    if (cipher === undefined || content === undefined) throw unreadableRing(directory, "it was modified");
    ring.#ringKey = { cipher, wrapped };
    ring.#isVerified = options.masterKey === undefined || source === options.masterKey;
    // Anyone could forge a ring that no master key protects, so its keys must never be used to encrypt new data.
    ring.#use(wrapped.keyId === noMasterKeyId ? { ...content, activeId: plainKeyId } : content);
    return ring;
  }

  /** Whether the operator wants the data encrypted. */
  get hasMasterKey(): boolean {
    return this.#options.masterKey !== undefined;
  }

  /** The id of the master key that the member needs in order to start. */
  get masterKeyId(): string | undefined {
    const keyId = this.#isStored ? this.#ringKey?.wrapped.keyId : undefined;
    return keyId === noMasterKeyId ? undefined : keyId;
  }

  /**
   * Whether the stored ring has been opened with a single source, so that every other master key can be discarded. The
   * ids do not show this: two KMS plugins may report the same id for different keys.
   */
  get isMasterKeyVerified(): boolean {
    return this.#isVerified;
  }

  get isStored(): boolean {
    return this.#isStored;
  }

  get isLogCurrent(): boolean {
    return this.#content.isLogCurrent;
  }

  /** When the active key was created. */
  get activeSinceMs(): number | undefined {
    const { keys, activeId } = this.#content;
    return keys.find(({ id }) => id === activeId)?.createdAtMs;
  }

  /**
   * Wraps the ring with the current master key, unless that key already wraps it and still opens it. Resolves with
   * true if the file was rewritten. `check` runs just before the change, and can throw to cancel it. Only this method
   * and {@link open} contact the source of master keys.
   */
  async rewrap(check = (): void => {}): Promise<boolean> {
    const { masterKey } = this.#options;
    if (masterKey === undefined) return false;
    const opens =
      this.#isVerified &&
      (await this.#openWith(masterKey).then(
        () => true,
        () => false,
      ));
    // This rejects during an outage of the source, which does not call the last verification into question.
    const keyId = await masterKey.currentId();
    this.#isVerified = opens;
    if (opens && keyId === this.#ringKey?.wrapped.keyId) return false;
    // Generate a new ring key, because anyone with the old master key and an old copy of the file can recover the old
    // one.
    const material = this.#newKey();
    const ringKey = {
      cipher: new Cipher(material, this.keys.nonces),
      wrapped: await masterKey.wrap(material),
    };
    const isRewritten = await this.#inTurn(async () => {
      check();
      this.#isVerified = false;
      if (this.#isStored) await this.#store(this.#content, ringKey);
      this.#ringKey = ringKey;
      return this.#isStored;
    });
    await this.#openWith(masterKey);
    this.#isVerified = true;
    return isRewritten;
  }

  /** Opens the stored ring as the next start would. If there is none, `wrap` has already tested the key. */
  async #openWith(masterKey: MasterKey): Promise<void> {
    const { directory, disk } = this.#options;
    if (!this.#isStored) return;
    const { wrapped, sealedContent } = readRingFile(directory, disk);
    const material = await masterKey.unwrap(wrapped);
    if (material?.length !== keyBytes || !openContent(sealedContent, new Cipher(material, this.keys.nonces)))
      throw new MasterKeyUnavailableError(`${masterKey.source} cannot decrypt the key ring`);
  }

  /** Whether {@link rotate} is possible: {@link rewrap} has succeeded, or the ring was wrapped before. */
  get canEncrypt(): boolean {
    return this.hasMasterKey && (this.#ringKey?.wrapped.keyId ?? noMasterKeyId) !== noMasterKeyId;
  }

  /**
   * Call this for a new data directory. If there is a master key, it activates a data key, so that no data is ever
   * written unencrypted.
   */
  async begin(nowMs: number): Promise<void> {
    if (!this.hasMasterKey || this.keys.active !== undefined) return;
    await this.rewrap();
    await this.rotate(nowMs);
  }

  /** Creates a data key and makes it the active one. */
  rotate(nowMs: number): Promise<void> {
    return this.#change((content) => {
      if (!this.canEncrypt)
        throw new EncryptionKeyError("the key ring has not been wrapped with a master key yet");
      const keys = withKey(content.keys, this.#newKey(), nowMs);
      return { keys, activeId: keys.at(-1)!.id, isLogCurrent: false };
    });
  }

  /** From now on, new data is not encrypted. */
  deactivate(): Promise<void> {
    return this.#change((content) => ({ ...content, activeId: plainKeyId, isLogCurrent: false }));
  }

  /** Adds the keys of a database that another member has written. These keys are used only for decryption. */
  add(materials: readonly Uint8Array[]): Promise<void> {
    return this.#change((content) => {
      const known = new Set(this.keys.all().map(({ fingerprint }) => fingerprint));
      let { keys } = content;
      for (const material of materials)
        if (!known.has(fingerprintOf(material))) keys = withKey(keys, material, 0);
      return keys === content.keys ? content : { ...content, keys };
    });
  }

  /** Records that the whole log was written while `key` was the active one. */
  logBecameCurrent(key: DataKey | undefined): Promise<void> {
    return this.#change((content) =>
      this.keys.active === key ? { ...content, isLogCurrent: true } : content,
    );
  }

  /**
   * Removes the inactive keys with these fingerprints, which frees their ids. The caller must ensure that no file needs
   * them. Removing the last key deletes the key ring file. If encryption is off, the remaining keys are saved without a
   * master key, so that the old master key is no longer needed.
   */
  retire(fingerprints: readonly string[]): Promise<void> {
    return this.#inTurn(() => {
      const content = this.#content;
      const keys = content.keys.filter(
        ({ id }) => id === content.activeId || !fingerprints.includes(this.keys.withId(id)!.fingerprint),
      );
      const isOff = !this.hasMasterKey && content.activeId === plainKeyId;
      return this.#save({ ...content, keys }, isOff ? undefined : this.#ringKey);
    });
  }

  /** Call this every second. Keeps the stored count of the active key's uses ahead of the true one. */
  saveUses(): Promise<void> {
    return this.#change((content) => {
      const { id, uses = 0 } = this.keys.active ?? {};
      if (!content.keys.some((key) => key.id === id && key.uses < uses + usesStep / 2)) return content;
      const keys = content.keys.map((key) => (key.id === id ? { ...key, uses: uses + usesStep } : key));
      return { ...content, keys };
    });
  }

  /** Writes the file again if it no longer matches the ring in memory. Resolves with true if it did. */
  repair(): Promise<boolean> {
    return this.#inTurn(async () => {
      if (!this.#isStored || this.#isFileIntact(this.#ringKey!)) return false;
      await this.#store(this.#content, this.#ringKey!);
      return true;
    });
  }

  #isFileIntact({ cipher, wrapped }: RingKey): boolean {
    const { directory, disk } = this.#options;
    const textOf = (key: WrappedKey) => JSON.stringify([key.keyId, key.ciphertext.toHex(), key.annotations]);
    try {
      const file = readRingFile(directory, disk);
      const content = openContent(file.sealedContent, cipher);
      return textOf(file.wrapped) === textOf(wrapped) && Bun.deepEquals(content, this.#content);
    } catch (error) {
      if (error instanceof EncryptionKeyError) return false;
      throw error;
    }
  }

  /** Resolves when no change is being written. */
  async settled(): Promise<void> {
    await this.#lastChange;
  }

  #newKey(): Uint8Array {
    const material = new Uint8Array(keyBytes);
    this.keys.nonces.fillRandom(material);
    return material;
  }

  #inTurn<Outcome>(work: () => Promise<Outcome>): Promise<Outcome> {
    const outcome = this.#lastChange.then(work);
    this.#lastChange = Promise.allSettled([outcome]);
    return outcome;
  }

  #change(changed: (content: RingContent) => RingContent): Promise<void> {
    return this.#inTurn(async () => {
      const content = changed(this.#content);
      if (content !== this.#content) await this.#save(content, this.#ringKey);
    });
  }

  async #save(content: RingContent, ringKey = this.#unwrappedRingKey()): Promise<void> {
    if (content.keys.length > 0) await this.#store(content, ringKey);
    else await removeRingFile(this.#options.directory, this.#options.disk);
    this.#ringKey = ringKey;
    this.#use(content.keys.length > 0 ? content : emptyContent);
  }

  #unwrappedRingKey(): RingKey {
    const ciphertext = this.#newKey();
    return {
      cipher: new Cipher(ciphertext, this.keys.nonces),
      wrapped: { keyId: noMasterKeyId, ciphertext },
    };
  }

  #store(content: RingContent, { cipher, wrapped }: RingKey): Promise<void> {
    const { directory, disk } = this.#options;
    return writeRingFile(directory, disk, { wrapped, sealedContent: sealContent(content, cipher) });
  }

  #use(content: RingContent): void {
    this.#content = content;
    this.#isStored = content.keys.length > 0;
    const keys = content.keys.map((key) => ({ ...key, material: Buffer.from(key.material, "base64") }));
    this.keys.set(keys, content.activeId);
  }
}

/** Ids are assigned round robin, so that a retired id stays unused for as long as possible. */
function withKey(keys: RingContent["keys"], material: Uint8Array, createdAtMs: number): RingContent["keys"] {
  const lastSlot = (keys.at(-1)?.id ?? firstKeyId - 1) - firstKeyId;
  for (let step = 1; step <= keyIdCount; step++) {
    const id = firstKeyId + ((lastSlot + step) % keyIdCount);
    if (keys.every((key) => key.id !== id))
      return [...keys, { id, material: material.toBase64(), createdAtMs, uses: 0 }];
  }
  throw new EncryptionKeyError(`all ${keyIdCount} data key IDs are in use; wait for re-encryption to finish`);
}

async function unwrap(
  wrapped: WrappedKey,
  options: KeyRingOptions,
): Promise<{ readonly material: Uint8Array; readonly source?: MasterKey }> {
  if (wrapped.keyId === noMasterKeyId) return { material: wrapped.ciphertext };
  const given: string[] = [];
  let unavailable: MasterKeyUnavailableError | undefined;
  let isRefused = false;
  for (const masterKey of [options.masterKey, options.oldMasterKey]) {
    if (masterKey === undefined) continue;
    let keyId: string;
    try {
      const material = await masterKey.unwrap(wrapped);
      if (material !== undefined) return { material, source: masterKey };
      keyId = await masterKey.currentId();
    } catch (error) {
      // The other source may have the key.
      if (error instanceof MasterKeyUnavailableError) unavailable ??= error;
      else if (error instanceof EncryptionKeyError) given.push(error.message);
      else throw error;
      isRefused ||= error instanceof DecryptRefusedError;
      continue;
    }
    if (keyId === wrapped.keyId) throw unreadableRing(options.directory, "it was modified");
    given.push(`${masterKey.source} provides key ${keyId}`);
  }
  const needed = `the data directory ${options.directory} is encrypted with master key ${wrapped.keyId}`;
  if (unavailable !== undefined) throw new MasterKeyUnavailableError(`${unavailable.message}; ${needed}`);
  if (isRefused) {
    throw new DecryptRefusedError(
      `${needed}, but ${given.join(", and ")}; allow the plugin to decrypt with key ${wrapped.keyId}, or pass ` +
        "the plugin that has this key with --encryption-old-kms-endpoint",
    );
  }
  throw new EncryptionKeyError(
    given.length === 0
      ? `${needed}, but no key was specified: pass it with --encryption-key-file, or with ` +
          "--encryption-old-key-file to disable encryption"
      : `${needed}, but ${given.join(", and ")}; specify key ${wrapped.keyId} instead. ` +
          `To rotate the master key, also pass key ${wrapped.keyId} with --encryption-old-key-file`,
  );
}
