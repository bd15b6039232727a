/** The flags with which commands read or create an encrypted data directory. The server has the same ones. */
import { existsSync, statSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { type DataKeys, noKeys } from "../base/crypto/data-keys";
import type { MasterKeySources } from "../base/crypto/master-key-source";
import { BadUsage } from "../config/bad-usage";
import { type KeyFlagName, readMasterKeySources } from "../config/encryption-settings";
import { text } from "../config/flag-types";
import { secret } from "../config/secret-settings";
import { systemDisk } from "../storage/disk";
import { openKeyRingWith } from "../storage/encryption/open-ring";
import { keyRingFileName } from "../storage/encryption/ring-file";
import { keyOfPath } from "../storage/encryption/sealed-file";
import { file, type Flag, flag, textAs, type ValuesOf } from "./framework/flag";

/** Gives each flag its help group, and the same environment variable as the server's flag. */
function asKeyFlags(flags: Record<KeyFlagName, Flag<string>>): typeof flags {
  const entries = Object.entries(flags).map(([name, one]) => [
    name,
    {
      ...one,
      variable: `KEELSON_${name.toUpperCase().replaceAll("-", "_")}`,
      group: "Master key",
      isOurs: true,
    },
  ]);
  return Object.fromEntries(entries) as typeof flags;
}

export const keyFlags = asKeyFlags({
  "encryption-key-file": flag(
    secret("key-file", file),
    "file with the master key of an encrypted data directory",
  ),
  "encryption-key-command": flag(secret("command", text), "shell command that prints the master key"),
  "encryption-kms-endpoint": flag(textAs("url"), "socket of the KMS plugin that provides the master key"),
  "encryption-old-key-file": flag(
    secret("key-file", file),
    "file with the previous master key, if the data directory still requires it",
  ),
  "encryption-old-key-command": flag(
    secret("command", text),
    "shell command that prints the previous master key",
  ),
  "encryption-old-kms-endpoint": flag(textAs("url"), "socket of the previous KMS plugin"),
});

export function masterKeysOf(flags: ValuesOf<typeof keyFlags>): MasterKeySources {
  const values = {
    "encryption-key-file": flags.encryptionKeyFile,
    "encryption-key-command": flags.encryptionKeyCommand,
    "encryption-kms-endpoint": flags.encryptionKmsEndpoint,
    "encryption-old-key-file": flags.encryptionOldKeyFile,
    "encryption-old-key-command": flags.encryptionOldKeyCommand,
    "encryption-old-kms-endpoint": flags.encryptionOldKmsEndpoint,
  };
  return readMasterKeySources(values, (name, problem) => {
    throw new BadUsage(`--${name}: ${problem}`);
  });
}

/**
 * The keys that decrypt a data directory, or a snapshot that a member has saved. The key ring of such a snapshot is
 * looked for beside it, and one level up.
 * @throws {EncryptionKeyError}
 */
export async function keysToRead(path: string, sources: MasterKeySources): Promise<DataKeys> {
  const disk = systemDisk();
  const stats = statSync(path, { throwIfNoEntry: false });
  const isEncryptedFile = stats?.isFile() === true && keyOfPath(disk, path) !== undefined;
  const folder = dirname(resolve(path));
  const directory = (isEncryptedFile ? [folder, dirname(folder)] : [path]).find((one) =>
    existsSync(join(one, keyRingFileName)),
  );
  return directory === undefined ? noKeys : (await openKeyRingWith(sources, directory, disk)).keys;
}
