/**
 * Encodes payloads for storage in the database and the log. The first byte names the key with which the rest
 * is encrypted, so that encryption can be added later without a new format. Today only key 0 exists: the
 * payload is stored as it is.
 */
import { assert } from "./assert";

/** The key id of payloads that are not encrypted. */
export const plainKeyId = 0;
/**
 * The lowest id of an encryption key. Stored protobuf messages begin with a lower byte, so the first byte tells an
 * encrypted payload from a plain message.
 */
export const firstKeyId = 128;
/** Bytes that sealing adds to a payload. */
export const sealOverheadBytes = 1;

/** Thrown for a stored payload whose key this build does not have, or that is not a sealed payload. */
export class SealError extends Error {
  override readonly name = "SealError";
}

/** Encodes a payload for storage. Copies it once. */
export function seal(payload: Uint8Array): Uint8Array<ArrayBuffer> {
  const sealed = new Uint8Array(payload.length + sealOverheadBytes);
  sealed.set(payload, sealOverheadBytes);
  return sealed;
}

/** Encodes a payload into `target` at `offset`, without an allocation. Returns the offset behind it. */
export function sealInto(target: Uint8Array, offset: number, payload: Uint8Array): number {
  target[offset] = plainKeyId;
  target.set(payload, offset + sealOverheadBytes);
  return offset + sealOverheadBytes + payload.length;
}

/**
 * The content of a sealed payload, as a view of the same memory.
 * @throws {SealError} when this build does not have its key.
 */
export function open(sealed: Uint8Array): Uint8Array {
  const keyId = sealed[0];
  if (keyId !== plainKeyId) throw unknownKey(keyId);
  return sealed.subarray(sealOverheadBytes);
}

/**
 * Encodes a protobuf message for fields where the first release stored the message without a key id. An
 * unencrypted message stays as it is. It begins with the tag of a field, which is below {@link firstKeyId}
 * for fields 1 to 15.
 */
export function sealMessage(message: Uint8Array): Uint8Array {
  assert((message[0] ?? 0) < firstKeyId, "a stored message begins like one that is sealed with a key");
  return message;
}

/**
 * Decodes what {@link sealMessage} encoded.
 * @throws {SealError} when this build does not have its key.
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
