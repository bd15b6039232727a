/**
 * Encodes the rows of `kept_results`. In an encrypted row, the key is random and the request hash is empty. The
 * `result` column then holds the real key, the hash and the result, encrypted together. That column starts with a key
 * id, which cannot be the first byte of an unencrypted result.
 */
import { assert } from "../../base/assert";
import { emptyBytes } from "../../base/bytes";
import { namedPositionOf, Place } from "../../base/crypto/cipher";
import { rowChecksum } from "../../base/row-sum";
import { firstKeyId, plainKeyId } from "../../base/crypto/seal";
import { DamagedStateError } from "../database/damage";
import type { Sealer } from "../database/sealer";

export type ResultRow = [
  key: Uint8Array,
  timeMs: number,
  requestHash: Uint8Array,
  result: Uint8Array,
  checksum: number,
];

/** No idempotency key begins with this byte. */
const randomKeyMark = Uint8Array.of(0xff);
const lengthsBytes = 8;

/** Builds an unencrypted row. Snapshots in etcd's format store results in this form too. */
export function plainResultRow(
  key: Uint8Array,
  timeMs: number,
  hash: Uint8Array,
  result: Uint8Array,
): ResultRow {
  return [key, timeMs, hash, result, rowChecksum(Buffer.concat([key, hash, result]), timeMs, key.length)];
}

export function keyIdOfResult({ 3: result }: ResultRow): number {
  return (result[0] ?? 0) >= firstKeyId ? result[0]! : plainKeyId;
}

export function checkedResultRow(row: ResultRow): ResultRow {
  if (plainResultRow(row[0], row[1], row[2], row[3])[4] === row[4]) return row;
  throw new DamagedStateError("a stored idempotent result does not match its checksum");
}

/** Converts an unencrypted row to the row to store, which is encrypted if a data key is active. */
export function encodeResultRow(plain: ResultRow, sealer: Sealer): ResultRow {
  assert(keyIdOfResult(plain) === plainKeyId, "a plaintext result starts with an encryption header");
  if (sealer.writeId() === plainKeyId) return plain;
  const [key, timeMs, hash, result] = plain;
  const payload = Buffer.concat([new Uint8Array(lengthsBytes), key, hash, result]);
  payload.writeUInt32LE(key.length, 0);
  payload.writeUInt32LE(hash.length, 4);
  const rowKey = Buffer.concat([randomKeyMark, sealer.randomName()]);
  const sealed = sealer.encrypt(payload, namedPositionOf(Place.result, rowKey, timeMs));
  return plainResultRow(rowKey, timeMs, emptyBytes, sealed);
}

/** Verifies a stored row, and returns the unencrypted one. @throws {DamagedStateError} */
export function decodeResultRow(stored: ResultRow, sealer: Sealer): ResultRow {
  const [rowKey, timeMs, , sealed] = checkedResultRow(stored);
  if (keyIdOfResult(stored) === plainKeyId && sealer.acceptsPlain()) return stored;
  const payload = sealer.decrypt(sealed, namedPositionOf(Place.result, rowKey, timeMs));
  if (payload === undefined) throw new DamagedStateError("a stored idempotent result cannot be decrypted");
  const view = new DataView(payload.buffer, payload.byteOffset, lengthsBytes);
  const keyEnd = lengthsBytes + view.getUint32(0, true);
  const hashEnd = keyEnd + view.getUint32(4, true);
  // The key and the hash stay in memory. They are copied, because a view would keep the whole payload alive.
  const copy = (start: number, end: number) => new Uint8Array(payload.subarray(start, end));
  return plainResultRow(copy(lengthsBytes, keyEnd), timeMs, copy(keyEnd, hashEnd), payload.subarray(hashEnd));
}
