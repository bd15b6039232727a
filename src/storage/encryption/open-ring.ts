/** Opens the key ring of a data directory with the master keys that the flags name. */
import type { MasterKeySource, MasterKeySources } from "../../base/crypto/master-key-source";
import { socketPathOf } from "../../base/net/socket-url";
import type { Disk } from "../../base/ports";
import { commandMasterKey } from "./command-key";
import { KeyRing, type MasterKeys } from "./key-ring";
import { KmsKey } from "./kms-key";
import { type MasterKey, readMasterKeyFile } from "./master-key";

const kmsTimeoutMs = 10_000;

async function openMasterKey({ kind, flag, value }: MasterKeySource): Promise<MasterKey> {
  if (kind === "file") return readMasterKeyFile(value, flag);
  if (kind === "command") return commandMasterKey(value, flag);
  const { KmsClient } = await import("../../client/kms-client");
  return new KmsKey(new KmsClient(socketPathOf(value)!, kmsTimeoutMs), `${flag} ${value}`);
}

/** Reads key files. Commands and plugins are not called yet. @throws {EncryptionKeyError} */
export async function openMasterKeys({ key, oldKey }: MasterKeySources): Promise<MasterKeys> {
  return {
    masterKey: key && (await openMasterKey(key)),
    oldMasterKey: oldKey && (await openMasterKey(oldKey)),
  };
}

/** Writes nothing. @throws {EncryptionKeyError} */
export async function openKeyRingWith(
  sources: MasterKeySources,
  directory: string,
  disk: Disk,
): Promise<KeyRing> {
  return KeyRing.open({ directory, disk, ...(await openMasterKeys(sources)) });
}
