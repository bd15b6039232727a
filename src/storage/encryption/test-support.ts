import { keyBytes } from "../../base/crypto/cipher";
import { DataKeys } from "../../base/crypto/data-keys";
import { firstKeyId } from "../../base/crypto/seal";
import { localMasterKey, type MasterKey } from "./master-key";

/** The same number gives the same key. */
export function testMasterKey(number: number): MasterKey {
  return localMasterKey(new Uint8Array(keyBytes).fill(number), `test key ${number}`);
}

/** Data keys with consecutive ids, of which the last is active. The same number gives the same key. */
export function testKeys(...numbers: number[]): DataKeys {
  const keys = new DataKeys();
  setTestKeys(keys, numbers);
  return keys;
}

export function setTestKeys(keys: DataKeys, numbers: readonly number[], isActive = true): void {
  const stored = numbers.map((number, at) => ({
    id: firstKeyId + at,
    material: new Uint8Array(keyBytes).fill(number),
    uses: 0,
  }));
  keys.set(stored, isActive ? stored.at(-1)!.id : 0);
}
