/** Reads and writes the files of `keelson certs`. */
import { createPrivateKey, type KeyObject, X509Certificate } from "node:crypto";
import { existsSync, mkdirSync, readFileSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { dirname } from "node:path";
import { attempt } from "../../base/attempt";
import { messageOf } from "../../base/errors";
import { keepOutOfGit } from "../../base/files/git-exclude";
import { complain } from "../framework/output";

export const keyMode = 0o600;

/** A file to write. An existing file is overwritten only if `replace` is true. */
export interface Output {
  readonly path: string;
  readonly text: string | Uint8Array;
  readonly mode?: number;
  readonly replace?: boolean;
}

/** Thrown when files are missing, in the way or unusable. The message names the file and what to do. */
export class BadFolder extends Error {
  override readonly name = "BadFolder";
}

/** Reads a certificate. `fix` is the advice for the error message if the file is missing. */
export function readCertificate(path: string, fix: string): X509Certificate {
  if (!existsSync(path)) throw new BadFolder(`${path} is missing; ${fix}`);
  const certificate = attempt(() => new X509Certificate(readFileSync(path)));
  if (certificate === undefined) throw new BadFolder(`${path} is not a valid certificate`);
  return certificate;
}

/** Reads the private key of the certificate at `path`. */
export function readKeyOf(certificate: X509Certificate, path: string, keyPath: string): KeyObject {
  const text = readFileSync(keyPath, "utf8");
  const key = attempt(() => createPrivateKey(text));
  if (key === undefined) {
    throw new BadFolder(
      `${keyPath} is not a valid private key; it must be in PEM format, without a passphrase`,
    );
  }
  if (!certificate.checkPrivateKey(key))
    throw new BadFolder(`${keyPath} does not match ${path}; restore the correct key`);
  return key;
}

/** Writes the files. If one fails, the newly created files are removed again; replaced files stay replaced. */
export function write(outputs: readonly Output[]): void {
  const created: string[] = [];
  try {
    for (const { path, text, mode = 0o644, replace = false } of outputs) {
      mkdirSync(dirname(path), { recursive: true });
      const target = replace ? `${path}.new` : path;
      // The flag "wx" makes this fail if another process has created the file meanwhile.
      writeFileSync(target, text, { flag: replace ? "w" : "wx", mode, flush: true });
      if (replace) renameSync(target, path);
      else created.push(path);
      if (mode === keyMode) keepOutOfGit(path, complain);
    }
  } catch (error) {
    for (const path of created) rmSync(path, { force: true });
    throw new BadFolder(`cannot save the certificates: ${messageOf(error)}`);
  }
}
