/** Generates the passwords and certificates of a deployment. Existing ones are never replaced. */
import { randomBytes } from "node:crypto";
import { chmodSync, existsSync, mkdirSync, readdirSync, readFileSync, statSync } from "node:fs";
import { join } from "node:path";
import { readRandomSecrets } from "../../base/crypto/random-secrets";
import { keepNewDirectoryOutOfGit } from "../../base/files/git-exclude";
import { stableCaBundle } from "../certs/ca-bundle";
import type { TlsSetup } from "../../deploy/tls-lines";
import { CertificateFolder } from "../certs/folder";
import { complain } from "../framework/output";
import { type FileResult, writeWholeFile } from "./directory";

const composeMembers = ["keelson-1", "keelson-2", "keelson-3"];
export const localMembers = ["m1", "m2", "m3"];
const clusterSecret = "secrets/cluster-secret";
const certificateDays = 365;

/** Creates `secrets/`, which only its owner can enter, and which git ignores. */
function makePrivateDirectory(directory: string): void {
  const path = join(directory, "secrets");
  mkdirSync(path, { recursive: true, mode: 0o700 });
  chmodSync(path, 0o700);
  if ((statSync(path).mode & 0o077) !== 0)
    throw new Error(
      `the file system of ${path} does not enforce permissions; use a directory on another file system`,
    );
  if (!existsSync(join(path, ".gitignore"))) writeWholeFile(join(path, ".gitignore"), "*\n", 0o644);
}

function makeRandomSecrets(directory: string, paths: readonly string[]): FileResult[] {
  return paths.map((path) => {
    if (existsSync(join(directory, path))) return { path, status: "unchanged" };
    writeWholeFile(join(directory, path), `${randomBytes(32).toString("hex")}\n`, 0o600);
    return { path, status: "created" };
  });
}

/**
 * Lets a container read a mounted folder. Its user id on the host is unknown (rootless engines map it), and `chown`
 * needs root. Other users of the host still cannot read the files, because they cannot enter `secrets/`.
 */
function shareWithContainers(folder: string): void {
  chmodSync(folder, 0o755);
  for (const entry of readdirSync(folder, { withFileTypes: true }))
    if (entry.isFile()) chmodSync(join(folder, entry.name), 0o644);
}

const certificatesIn = (directory: string) => new CertificateFolder(join(directory, "secrets/certs"));

/** Each certificate is valid for the member's name and for the loopback addresses. */
function makeCertificates(directory: string, names: readonly string[]): FileResult[] {
  const certificates = certificatesIn(directory);
  const present = certificates.owners().members;
  const missing = names.filter((name) => !present.includes(name));
  if (missing.length > 0) {
    const members = missing.map((name) => ({ name, hosts: [name] }));
    certificates.create({ members, clients: [], days: certificateDays });
  }
  return names.map((name) => ({
    path: `secrets/certs/${name}/`,
    status: missing.includes(name) ? "created" : "unchanged",
  }));
}

export function makeComposeSecrets(directory: string): FileResult[] {
  makePrivateDirectory(directory);
  const certificates = makeCertificates(directory, composeMembers);
  const passwords = makeRandomSecrets(directory, [
    "secrets/grafana/admin-password",
    "secrets/shared/cluster-secret",
    "secrets/shared/root-password",
  ]);
  const memberFolders = certificatesIn(directory)
    .owners()
    .members.map((name) => `certs/${name}`);
  for (const folder of [...memberFolders, "grafana", "shared"])
    shareWithContainers(join(directory, "secrets", folder));
  return [...certificates, ...passwords];
}

/** Writes the CA certificate for clients. It follows the secret, so it is updated after a rotation. */
function deriveCa(directory: string, path: string): FileResult {
  const file = join(directory, path);
  const text = stableCaBundle(readRandomSecrets(join(directory, clusterSecret)));
  const present = existsSync(file) ? readFileSync(file, "utf8") : undefined;
  if (present === text) return { path, status: "unchanged" };
  writeWholeFile(file, text, 0o644);
  return { path, status: present === undefined ? "created" : "updated" };
}

/** Also creates the backup directory, because members do not form a cluster while they cannot list it. */
export function makeLocalSecrets(directory: string, setup: TlsSetup): FileResult[] {
  makePrivateDirectory(directory);
  keepNewDirectoryOutOfGit(join(directory, "backups"), complain);
  mkdirSync(join(directory, "backups"), { recursive: true, mode: 0o700 });
  const tls =
    setup === "secure"
      ? [...makeRandomSecrets(directory, [clusterSecret]), deriveCa(directory, "secrets/certs/ca.crt")]
      : makeCertificates(directory, localMembers);
  return [...tls, ...makeRandomSecrets(directory, ["secrets/root-password"])];
}

/** No certificate files, because the host names are not known yet. */
export function makeSystemdSecrets(directory: string, setup: TlsSetup): FileResult[] {
  makePrivateDirectory(directory);
  const secrets = makeRandomSecrets(directory, [clusterSecret, "secrets/root-password"]);
  return setup === "secure" ? [...secrets, deriveCa(directory, "secrets/ca.crt")] : secrets;
}
