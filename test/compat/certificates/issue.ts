/** Makes certificates with the `openssl` program, as operators do. */
import { createPublicKey, generateKeyPairSync, type KeyObject, sign, X509Certificate } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { pem } from "../../../src/base/crypto/certificate";
import { der, derChildren, derTag, readDer } from "../../../src/base/crypto/der";
import { ensureDebianProgram, runToEnd } from "../../tools/install";
import { scratchDir } from "../../tools/server";

export interface Issued {
  readonly pem: string;
  readonly key: KeyObject;
}

export interface Request {
  /** Lines of an openssl extensions file. Without any, the certificate has version 1. */
  readonly extensions?: readonly string[];
  readonly subject?: string;
  readonly key?: KeyObject;
  /** More options of `openssl x509`. */
  readonly options?: readonly string[];
}

const directory = scratchDir("certificates");
const openssl = ensureDebianProgram("openssl");
let files = 0;

/** Writes a new file and returns its path. */
export function saved(content: string | Buffer): string {
  const path = join(directory, `${++files}.pem`);
  writeFileSync(path, content, { mode: 0o600 });
  return path;
}

export const ecKey = (namedCurve = "P-256"): KeyObject =>
  generateKeyPairSync("ec", { namedCurve }).privateKey;
export const rsaKey = (modulusLength = 2048): KeyObject =>
  generateKeyPairSync("rsa", { modulusLength }).privateKey;
export const keyPem = (key: KeyObject, type: "pkcs8" | "pkcs1" | "sec1" = "pkcs8"): string =>
  String(key.export({ type, format: "pem" }));

/** Without `issuer`, the certificate is self-signed. By default it has a new key and a unique subject. */
export function issue(issuer: Issued | undefined, request: Request): Issued {
  const { extensions = [], subject = `/CN=name-${files}`, key = ecKey(), options = [] } = request;
  const signer =
    issuer === undefined
      ? ["-key", saved(keyPem(key))]
      : [
          ["-CA", saved(issuer.pem), "-CAkey", saved(keyPem(issuer.key))],
          [
            "-force_pubkey",
            saved(
              (key.type === "public" ? key : createPublicKey(key)).export({ type: "spki", format: "pem" }),
            ),
          ],
        ].flat();
  const extensionFile = extensions.length === 0 ? [] : ["-extfile", saved(extensions.join("\n"))];
  const command = [openssl, "x509", "-new", "-days", "90", "-subj", subject];
  return { pem: runToEnd([...command, ...signer, ...extensionFile, ...options]), key };
}

/** Changes the signed bytes, as Latin-1 text of the same length, in a way that `openssl` does not offer. */
export function edited(issued: Issued, issuer: Issued, edit: (bytes: string) => string): Issued {
  const { raw } = new X509Certificate(issued.pem);
  const [before, algorithm] = derChildren(raw, readDer(raw, 0)).map(({ at, end }) => raw.subarray(at, end));
  const content = Buffer.from(edit(before!.toString("latin1")), "latin1");
  const signature = der(derTag.bitString, Buffer.of(0), sign("sha256", content, issuer.key));
  return { ...issued, pem: pem("CERTIFICATE", der(derTag.sequence, content, algorithm!, signature)) };
}

export const isCa = "basicConstraints=critical,CA:true";
export const localNames = "subjectAltName=DNS:localhost,IP:127.0.0.1";

export const newCa = (issuer?: Issued, request: Request = {}): Issued =>
  issue(issuer, { ...request, extensions: [isCa, ...(request.extensions ?? [])] });
export const newLeaf = (issuer: Issued | undefined, request: Request = {}): Issued =>
  issue(issuer, { ...request, extensions: [localNames, ...(request.extensions ?? [])] });
