/**
 * Encodes ("seals") payloads for storage in the database and the log. The first byte is the id of an encryption key, so
 * that encryption can be added later without a new format. Today only id 0 exists, which means no encryption.
 */
import { assert } from "./assert";

/** The key id of payloads that are not encrypted. */
export const plainKeyId = 0;
/**
 * The lowest id that an encryption key may have. The id is the first byte of an encrypted payload. An unencrypted
 * protobuf message starts with a lower byte, so the two cannot be confused (see {@link sealMessage}).
 */
export const firstKeyId = 128;
/** Bytes that sealing adds to a payload. */
export const sealOverheadBytes = 1;

/** Thrown if a stored payload is not sealed, or needs an encryption key that this build does not have. */
export class SealError extends Error {
  override readonly name = "SealError";
}

/** Encodes a payload for storage. Copies it once. */
export function seal(payload: Uint8Array): Uint8Array<ArrayBuffer> {
  const sealed = new Uint8Array(payload.length + sealOverheadBytes);
  sealed.set(payload, sealOverheadBytes);
  return sealed;
}

/** Encodes a payload into `target` at `offset`, without an allocation. Returns the offset after the last byte. */
export function sealInto(target: Uint8Array, offset: number, payload: Uint8Array): number {
  target[offset] = plainKeyId;
  target.set(payload, offset + sealOverheadBytes);
  return offset + sealOverheadBytes + payload.length;
}

/**
 * Returns the content of a sealed payload, without copying it.
 * @throws {SealError} if this build does not have the payload's encryption key.
 */
export function open(sealed: Uint8Array): Uint8Array {
  const keyId = sealed[0];
  if (keyId !== plainKeyId) throw unknownKey(keyId);
  return sealed.subarray(sealOverheadBytes);
}

/**
 * Encodes a protobuf message for storage. Unlike {@link seal}, this puts no key id before an unencrypted message.
 * A reader can still tell: encrypted data begins with a key id of at least {@link firstKeyId}, and a plain message
 * begins with a smaller byte, the tag of one of its fields 1 to 15.
 */
export function sealMessage(message: Uint8Array): Uint8Array {
  assert((message[0] ?? 0) < firstKeyId, "a stored message begins like one that is sealed with a key");
  return message;
}

/**
 * Decodes what {@link sealMessage} encoded.
 * @throws {SealError} if this build does not have the message's encryption key.
 */
export function openMessage(sealed: Uint8Array): Uint8Array {
  const keyId = sealed[0];
  if (keyId === undefined || keyId >= firstKeyId) throw unknownKey(keyId);
  return sealed;
}

function unknownKey(keyId: number | undefined): SealError {
  return keyId === undefined
    ? new SealError("a stored payload is empty: not even its key id is there; the data directory is damaged")
    : new SealError(
        `a stored payload is sealed with key ${keyId}, which this build does not know; ` +
          "start the version that wrote the data directory, or a newer one",
      );
}
