/** The command `keelson keygen`: creates a cluster secret, a master key for the data directory, or an age identity for backups. */
import { randomBytes } from "node:crypto";
import { closeSync, fstatSync, fsyncSync, openSync, rmSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { generateIdentity } from "../base/crypto/age/keys";
import { keyBytes } from "../base/crypto/cipher";
import { messageOf } from "../base/errors";
import { keepOutOfGit } from "../base/files/git-exclude";
import { BadUsage } from "../config/bad-usage";
import { boolean } from "../config/flag-types";
import { systemDisk } from "../storage/disk";
import { localMasterKey } from "../storage/encryption/master-key";
import { command } from "./framework/command-line";
import { flag } from "./framework/flag";
import { printLines } from "./framework/output";
import { writeOutFlag } from "./framework/report";

function createPrivateFile(path: string): number {
  try {
    // "wx" also refuses a symbolic link.
    return openSync(path, "wx", 0o600);
  } catch (error) {
    const exists = (error as NodeJS.ErrnoException).code === "EEXIST";
    const reason = exists
      ? "it already exists, and data may depend on it; choose another name"
      : messageOf(error);
    throw new Error(`cannot create ${path}: ${reason}`, { cause: error });
  }
}

/** The key is durable before any data can depend on it. */
function writeKeyFile(path: string, text: string): void {
  const file = createPrivateFile(path);
  try {
    if ((fstatSync(file).mode & 0o077) !== 0)
      throw new Error("the file system does not enforce permissions; use another file system");
    writeFileSync(file, text);
    fsyncSync(file);
    systemDisk().syncDirectory(dirname(path));
  } catch (error) {
    rmSync(path);
    throw new Error(`cannot write ${path}: ${messageOf(error)}`, { cause: error });
  } finally {
    closeSync(file);
  }
}

/** The command cannot know how the file will be used. Scripts read the JSON's `kind`, which is the same for both uses. */
async function newSecret(path: string) {
  const material = randomBytes(keyBytes);
  const keyId = await localMasterKey(material, path).currentId();
  const lines = [
    `Created ${path} with ${keyBytes} random bytes. Use it for only one of these flags:`,
    "  --cluster-secret-file  authenticates the members, and grants root access",
    `  --encryption-key-file  encrypts the data directory, as key ${keyId}`,
    "Keep the file private, and store a copy outside the cluster.",
  ];
  return { text: `${material.toHex()}\n`, json: { kind: "master-key", keyId }, lines };
}

function newIdentity(path: string) {
  const { recipient, text } = generateIdentity();
  const lines = [
    `Created an age identity in ${path}. Add its public key to the recipients of the backup schedule:`,
    `  ${recipient}`,
    "Store the file outside the cluster: without it, the backups cannot be restored.",
  ];
  return { text, json: { kind: "age-identity", recipient }, lines };
}

export const keygenCommand = command({
  usage: "<file>",
  offers: ["file"],
  details:
    "Writes 32 random bytes to a new file, for either --cluster-secret-file or --encryption-key-file. Create a " +
    "separate file for each. With --age, creates a key pair for encrypted backups instead. The file is readable " +
    "only by its owner. An existing file is never overwritten, and the secret is never printed.",
  examples: ["% cluster.secret", "% master.key", "% --age backup.key"],
  flags: {
    age: flag(boolean, "create an age identity (private key) for backups, and print its public key"),
    "write-out": writeOutFlag,
  },
  async run({ flags, arguments: [path], say }) {
    if (path === "" || path === "-")
      throw new BadUsage("expected the name of a new file; the secret is never printed");
    const { text, json, lines } = flags.age === true ? newIdentity(path) : await newSecret(path);
    writeKeyFile(path, text);
    keepOutOfGit(path, say);
    printLines(flags.writeOut === "json" ? [JSON.stringify({ file: path, ...json })] : lines);
  },
});
