/** A master key that stays in a key management service, which a Kubernetes KMS v2 plugin gives access to. */
import { randomUUID } from "node:crypto";
import { EncryptionKeyError } from "../../base/crypto/data-keys";
import { GrpcCode, messageOf, StoreError } from "../../base/errors";
import type { KmsClient } from "../../client/kms-client";
import {
  DecryptRefusedError,
  type MasterKey,
  MasterKeyUnavailableError,
  quotable,
  type WrappedKey,
} from "./master-key";

/** Distinguishes a plugin's key ids from those of local keys, so that the plugin is never asked for a local key. */
const idPrefix = "kms:";
const keyIdBytesMax = 1_024;
const textLengthMax = 500;
const transientCodes: ReadonlySet<GrpcCode> = new Set([
  GrpcCode.canceled,
  GrpcCode.deadlineExceeded,
  GrpcCode.resourceExhausted,
  GrpcCode.aborted,
  GrpcCode.unavailable,
]);

export class KmsKey implements MasterKey {
  constructor(
    private readonly plugin: Pick<KmsClient, "call">,
    readonly source: string,
  ) {}

  async currentId(): Promise<string> {
    const { version, healthz, keyId } = await this.plugin.call("status", {}).catch((error: unknown) => {
      if (error instanceof StoreError && error.code === GrpcCode.unimplemented) throw this.#notVersion2();
      throw this.#unavailable(messageOf(error));
    });
    if (healthz !== "ok") throw this.#unavailable(`the plugin is unhealthy: ${healthz}`);
    if (version !== "v2" && version !== "v2beta1") throw this.#notVersion2();
    if (keyId === "" || Buffer.byteLength(keyId) > keyIdBytesMax)
      throw this.#unavailable(`the plugin's key_id is empty or longer than ${keyIdBytesMax} bytes`);
    return idPrefix + keyId;
  }

  async wrap(key: Uint8Array): Promise<WrappedKey> {
    const { keyId, ciphertext, annotations } = await this.plugin
      .call("encrypt", { plaintext: key, uid: randomUUID() })
      .catch((error: unknown) => {
        // The error may quote the request.
        throw this.#unavailable(`Encrypt failed: ${quotable(messageOf(error))}`);
      });
    const wrapped = {
      keyId: idPrefix + keyId,
      ciphertext,
      annotations: mapValues(annotations, (value) => value.toBase64()),
    };
    // If the two ids differed, every poll would see a key change and rewrap the ring again.
    if (wrapped.keyId !== (await this.currentId()))
      throw this.#unavailable("Encrypt and Status return different key IDs");
    // Check that decryption works too. If the plugin may only encrypt, the member could not open the ring after a
    // restart.
    const unwrapped = await this.#decrypt(wrapped).catch((error: unknown) => {
      throw this.#unavailable(`Decrypt failed: ${messageOf(error)}`);
    });
    if (Buffer.compare(unwrapped, key) !== 0)
      throw this.#unavailable("Decrypt does not return the plaintext that was passed to Encrypt");
    return wrapped;
  }

  /**
   * A plugin can also decrypt with its earlier keys, and has no status code for an unknown key. So the only way to find
   * out whether it has a key is to try decrypting.
   */
  async unwrap(wrapped: WrappedKey): Promise<Uint8Array | undefined> {
    if (!wrapped.keyId.startsWith(idPrefix)) return undefined;
    try {
      return await this.#decrypt(wrapped);
    } catch (error) {
      const isTransient = error instanceof StoreError && transientCodes.has(error.code);
      if (isTransient) throw this.#unavailable(messageOf(error));
      const [keyId, failure] = [await this.currentId(), `Decrypt failed: ${messageOf(error)}`];
      // The plugin has the right key, so the failure may be temporary: a missing permission, or an outage of the
      // service.
      if (keyId === wrapped.keyId) throw this.#unavailable(failure);
      throw new DecryptRefusedError(
        `${this.source} provides key ${keyId} (${failure.slice(0, textLengthMax)})`,
      );
    }
  }

  async #decrypt({ keyId, ciphertext, annotations = {} }: WrappedKey): Promise<Uint8Array> {
    const { plaintext } = await this.plugin.call("decrypt", {
      ciphertext,
      uid: randomUUID(),
      keyId: keyId.slice(idPrefix.length),
      annotations: mapValues(annotations, (value) => Buffer.from(value, "base64")),
    });
    return plaintext;
  }

  #unavailable(reason: string): MasterKeyUnavailableError {
    return new MasterKeyUnavailableError(`${this.source}: ${reason.slice(0, textLengthMax)}`);
  }

  #notVersion2(): EncryptionKeyError {
    return new EncryptionKeyError(`${this.source} is not a KMS v2 plugin`);
  }
}

function mapValues<From, To>(record: Readonly<Record<string, From>>, convert: (value: From) => To) {
  return Object.fromEntries(Object.entries(record).map(([name, value]) => [name, convert(value)]));
}
