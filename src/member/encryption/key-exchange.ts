/**
 * Transfers data keys between members. A database file is sent in its encrypted form, so the receiver then fetches the
 * data keys that the file needs. The keys are sent over the peer connection, which already carries the unencrypted log.
 */
import { emptyBytes } from "../../base/bytes";
import { keyBytes } from "../../base/crypto/cipher";
import { type DataKeys, fingerprintOf } from "../../base/crypto/data-keys";
import type { KeyRing } from "../../storage/encryption/key-ring";

const namePrefix = "data-key-";

/**
 * Serves a peer's request for a data key. Returns undefined if `name` does not refer to a key, and no bytes if this
 * member does not have the key.
 */
export function readKeyPiece(keys: DataKeys, name: string, offset: number): Uint8Array | undefined {
  if (!name.startsWith(namePrefix)) return undefined;
  const key = keys.all().find(({ fingerprint }) => name === namePrefix + fingerprint);
  return key?.reveal().slice(offset) ?? emptyBytes;
}

/**
 * Downloads the keys that the ring lacks, and resolves when they are stored durably. `download` fetches from the member
 * that sent the database file.
 */
export async function obtainKeys(
  ring: KeyRing,
  fingerprints: readonly string[],
  download: (name: string, bytesMax: number) => Promise<Uint8Array>,
): Promise<void> {
  if (fingerprints.length === 0) return;
  // Wait for pending changes of the ring, because one of them may be removing a key that is needed here.
  await ring.settled();
  const known = new Set(ring.keys.all().map(({ fingerprint }) => fingerprint));
  const materials: Uint8Array[] = [];
  for (const fingerprint of fingerprints.filter((one) => !known.has(one))) {
    const material = await download(namePrefix + fingerprint, keyBytes);
    if (material.length !== keyBytes || fingerprintOf(material) !== fingerprint)
      throw new Error(`the sender does not have data key ${fingerprint}`);
    materials.push(material);
  }
  await ring.add(materials);
}
