/** Loads the certificate, key, CA and CRL files for client TLS or peer TLS. Reloads them when they change. */
import { X509Certificate } from "node:crypto";
import { readFileSync, statSync } from "node:fs";
import { createSecureContext } from "node:tls";
import { readPem } from "../../client/tls";
import type { Logger } from "../../log";
import type { TlsSettings } from "../../server-options";
import { revokedSerials } from "./revocation-list";

/** The loaded contents of the certificate, key, CA and CRL files. */
interface TlsContent {
  readonly cert: string;
  readonly key: string;
  readonly ca: string | undefined;
  readonly revoked: ReadonlySet<string>;
  readonly expiries: readonly CertificateExpiry[];
}

export interface CertificateExpiry {
  readonly file: string;
  /** When the file expires: the earliest expiry in a certificate chain, or the latest in a CA bundle. */
  readonly atMs: number;
}

export class TlsFiles {
  readonly #log: Logger;
  readonly #paths: readonly string[];
  #state: string;
  #content: TlsContent;

  /** Loads the files. If a file is unusable, throws an error that names it. */
  constructor(
    readonly settings: TlsSettings,
    log: Logger,
  ) {
    const { certFile, keyFile, trustedCaFile, crlFile, outgoing } = settings;
    this.#log = log;
    this.#paths = [certFile, keyFile, trustedCaFile, crlFile, outgoing?.certFile, outgoing?.keyFile].filter(
      (path) => path !== undefined,
    );
    this.#state = this.#look();
    this.#content = read(settings);
  }

  /**
   * Returns the files' contents, reloading them if they have changed. Called for each new connection, as in etcd. If
   * the new files are unusable, the old contents stay in use. This happens, for example, when a certificate is replaced
   * before its key.
   */
  current(): TlsContent {
    const state = this.#look();
    if (state === this.#state) return this.#content;
    this.#state = state;
    try {
      this.#content = read(this.settings);
      this.#log.info("took up changed TLS files", { files: this.#paths });
    } catch (error) {
      this.#log.warn("changed TLS files cannot be used; the earlier ones stay in use", {
        error: error instanceof Error ? error.message : String(error),
      });
    }
    return this.#content;
  }

  /** A fingerprint of the files' metadata. It follows symbolic links, which Kubernetes swaps to update a volume. */
  #look(): string {
    return this.#paths
      .map((path) => {
        try {
          const { ino, size, mtimeNs, ctimeNs } = statSync(path, { bigint: true });
          return `${ino} ${size} ${mtimeNs} ${ctimeNs}`;
        } catch {
          // The error is reported later, when reading the file fails too.
          return "";
        }
      })
      .join();
  }
}

function read(settings: TlsSettings): TlsContent {
  const { certFile, keyFile, trustedCaFile, crlFile, outgoing } = settings;
  const expiries: CertificateExpiry[] = [];
  const certificates = (path: string, pick = Math.min): string => {
    const found = readCertificates(path);
    expiries.push({ file: path, atMs: pick(...found.map(({ validTo }) => Date.parse(validTo))) });
    return found.join("\n");
  };
  const pair = (certPath: string, keyPath: string) => {
    const { ciphers, minVersion, maxVersion } = settings;
    const texts = { cert: certificates(certPath), key: readPem(keyPath) };
    try {
      createSecureContext({ ...texts, ciphers, minVersion, maxVersion });
    } catch (error) {
      const { code, message } = error as NodeJS.ErrnoException;
      const isOther = code === "ERR_OSSL_X509_KEY_VALUES_MISMATCH";
      const reason = isOther ? "the key belongs to another certificate" : message;
      throw new Error(`cannot use ${certPath} with ${keyPath}: ${reason}`, { cause: error });
    }
    return texts;
  };
  const texts = pair(certFile, keyFile);
  if (outgoing !== undefined) pair(outgoing.certFile, outgoing.keyFile);
  return {
    ...texts,
    ca: trustedCaFile === undefined ? undefined : certificates(trustedCaFile, Math.max),
    revoked: crlFile === undefined ? new Set() : readRevoked(crlFile),
    expiries,
  };
}

function readRevoked(path: string): ReadonlySet<string> {
  try {
    return revokedSerials(readFileSync(path));
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    const reason = code === undefined ? `${path} is no revocation list` : `cannot read ${path} (${code})`;
    throw new Error(reason, { cause: error });
  }
}

/** Throws when a file has no certificate, or a damaged one. */
function readCertificates(path: string): X509Certificate[] {
  const found = readPem(path).match(/-----BEGIN CERTIFICATE-----[^]+?-----END CERTIFICATE-----/g) ?? [];
  if (found.length === 0) throw new Error(`${path} holds no certificate in PEM form`);
  try {
    return found.map((one) => new X509Certificate(one));
  } catch (error) {
    throw new Error(`${path} holds a damaged certificate`, { cause: error });
  }
}
