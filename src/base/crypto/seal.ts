/**
 * The first byte of a stored ("sealed") payload says how to read it: 0 if the payload follows unencrypted, or the id of
 * the data key with which `cipher.ts` has encrypted it.
 */
import { assert } from "../assert";

/** The key id of payloads that are not encrypted. */
export const plainKeyId = 0;
/** The lowest id of a data key. An encoded protobuf message starts with a lower byte, so the two cannot be confused. */
export const firstKeyId = 128;
/** Bytes that sealing adds to a payload that is not encrypted. */
export const sealOverheadBytes = 1;

/** Stores a payload without encryption. Copies it once. */
export function sealPlain(payload: Uint8Array): Uint8Array<ArrayBuffer> {
  const sealed = new Uint8Array(payload.length + sealOverheadBytes);
  sealed.set(payload, sealOverheadBytes);
  return sealed;
}

/** Like {@link sealPlain}, into `target` at `offset`. Returns the offset after the last byte. */
export function sealPlainInto(target: Uint8Array, offset: number, payload: Uint8Array): number {
  target[offset] = plainKeyId;
  target.set(payload, offset + sealOverheadBytes);
  return offset + sealOverheadBytes + payload.length;
}

/** Returns what {@link sealPlain} has stored, without copying it. */
export function openPlain(sealed: Uint8Array): Uint8Array {
  assert(sealed[0] === plainKeyId, "expected an unencrypted payload, but found an encryption key ID");
  return sealed.subarray(sealOverheadBytes);
}
