/** Makes certificates and revocation lists in files, for tests. */
import { X509Certificate } from "node:crypto";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import {
  type CertificatePair,
  type CertificateRequest,
  makeCertificate,
} from "../../base/crypto/certificate";
import { der, derTag, objectId } from "../../base/crypto/der";
import type { TlsSettings } from "../../config/server-options";

const dayMs = 86_400_000;

export interface PairFiles {
  readonly certFile: string;
  readonly keyFile: string;
}

export class TestCa {
  readonly caFile: string;
  readonly #pair: CertificatePair;

  constructor(
    readonly directory: string,
    name = "ca",
    days?: number,
  ) {
    this.caFile = join(directory, `${name}.crt`);
    this.#pair = makeCertificate({ commonName: name, uses: ["authority"], ...period(days) });
    writeFileSync(this.caFile, this.#pair.certificate);
  }

  get certificate(): string {
    return this.#pair.certificate;
  }

  /** Issues a certificate for localhost that both clients and servers can use. By default it is valid for a year. */
  issue(name: string, request: Partial<CertificateRequest> = {}): PairFiles {
    const files = {
      certFile: join(this.directory, `${name}.crt`),
      keyFile: join(this.directory, `${name}.key`),
    };
    const hosts = ["localhost", "127.0.0.1"];
    const { certificate, key } = makeCertificate(
      { commonName: name, hosts, uses: ["server", "client"], ...period(), ...request },
      this.#pair,
    );
    writeFileSync(files.certFile, certificate);
    writeFileSync(files.keyFile, key);
    return files;
  }
}

function period(days = 365): { from: Date; until: Date } {
  return { from: new Date(Date.now() - dayMs), until: new Date(Date.now() + days * dayMs) };
}

/** A revocation list in DER form. Nobody checks who signed it, so it has no real signature. */
export function revocationList(...certificates: readonly (string | Buffer)[]): Buffer {
  const sequence = (...parts: readonly Uint8Array[]): Buffer => der(derTag.sequence, ...parts);
  const algorithm = sequence(objectId("1.2.840.10045.4.3.2"));
  const date = der(derTag.utcTime, Buffer.from("260101000000Z"));
  const entries = certificates.map((certificate) => {
    const serial = Buffer.from(new X509Certificate(certificate).serialNumber, "hex");
    // DER integers are signed, so a serial number with its top bit set needs a leading zero byte.
    return sequence(der(derTag.integer, serial[0]! >= 0x80 ? Buffer.of(0) : Buffer.of(), serial), date);
  });
  const list = entries.length === 0 ? [] : [sequence(...entries)];
  return sequence(
    sequence(der(derTag.integer, Buffer.of(1)), algorithm, sequence(), date, date, ...list),
    algorithm,
    der(derTag.bitString, Buffer.of(0)),
  );
}

/** TLS settings for a listener with this certificate. Other options are off unless `more` sets them. */
export function tlsSettings(files: PairFiles, more: Partial<TlsSettings> = {}): TlsSettings {
  return {
    ...files,
    selfSigned: undefined,
    outgoing: undefined,
    needsClientCertificate: more.trustedCaFile !== undefined,
    trustedCaFile: undefined,
    crlFile: undefined,
    allowedCommonNames: [],
    allowedHosts: [],
    checksClientAddress: false,
    ciphers: "ECDHE-ECDSA-AES128-GCM-SHA256",
    minVersion: "TLSv1.2",
    maxVersion: "TLSv1.3",
    ...more,
  };
}
