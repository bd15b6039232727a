/** Writes a client's certificate and key as `NAME.p12` for browsers. Its password is in `NAME.p12.password`. */
import { randomBytes } from "node:crypto";
import { existsSync } from "node:fs";
import { BadText } from "../../base/files/saved-text";
import { onlySecretOf, readSmallFile } from "../../base/files/secret-file";
import { BadFolder, keyMode, type Output, readCertificate, readKeyOf, write } from "./files";
import { writePkcs12 } from "./pkcs12";

/** 120 random bits, so that the file's weak key derivation does not matter. */
const passwordBytes = 15;

export interface BrowserFiles {
  readonly p12: string;
  readonly p12PasswordFile: string;
}

/**
 * `path` is that of the client's files, without an extension. An existing `.p12` is replaced only if `isRenewed`.
 * Returns undefined if the file cannot be written because the key is kept elsewhere.
 */
export function ensureBrowserFiles(path: string, name: string, isRenewed: boolean): BrowserFiles | undefined {
  const files = { p12: `${path}.p12`, p12PasswordFile: `${path}.p12.password` };
  if (existsSync(files.p12) && !isRenewed) return files;
  if (!existsSync(`${path}.key`)) return undefined;
  const certificate = readCertificate(`${path}.crt`, "create it with --client");
  const key = readKeyOf(certificate, `${path}.crt`, `${path}.key`);
  const outputs: Output[] = [];
  let password = readPassword(files.p12PasswordFile);
  if (password === undefined) {
    password = randomBytes(passwordBytes).toString("hex");
    outputs.push({ path: files.p12PasswordFile, text: `${password}\n`, mode: keyMode });
  }
  write([
    ...outputs,
    { path: files.p12, text: writePkcs12(name, certificate, key, password), mode: keyMode, replace: true },
  ]);
  return files;
}

function readPassword(path: string): string | undefined {
  if (!existsSync(path)) return undefined;
  try {
    const password = onlySecretOf(readSmallFile(path), "password");
    if (password !== "") return password;
  } catch (error) {
    if (!(error instanceof BadText)) throw error;
  }
  throw new BadFolder(
    `${path} must contain one line with the password; delete the file to generate a random password`,
  );
}
