/**
 * TLS settings for outgoing connections. The files are read again for each connection, so renewed certificates take
 * effect at once.
 */
import { readFileSync } from "node:fs";
import { isIP } from "node:net";
import { readSavedText } from "../saved-text";

/** The TLS settings of a client. Their names follow etcdctl's. */
export interface ClientTls {
  /** PEM file with the CA certificates that verify servers. Default: the system's CAs. */
  readonly caFile?: string | undefined;
  /** PEM files with the client's certificate chain and its private key. Set both or neither. */
  readonly certFile?: string | undefined;
  readonly keyFile?: string | undefined;
  /** Accepts every certificate. */
  readonly insecureSkipVerify?: boolean | undefined;
  /** The name that the server's certificate must have. Default: the host being connected to. */
  readonly serverName?: string | undefined;
}

/** Options for `tls.connect` and `http2.connect`, and for the option `tls` of `fetch`. */
export interface TlsOptions {
  readonly ca?: string;
  readonly cert?: string;
  readonly key?: string;
  readonly rejectUnauthorized: boolean;
  readonly ciphers?: string;
  readonly minVersion?: "TLSv1.2" | "TLSv1.3";
  readonly maxVersion?: "TLSv1.2" | "TLSv1.3";
  /** `node:tls` reads `servername`, and Bun reads `serverName`. */
  readonly servername?: string;
  readonly serverName?: string;
}

/** Loads the PEM files that `tls` names. On failure, throws an error that names the file. */
export function readClientTls(tls: ClientTls): TlsOptions {
  const { caFile, certFile, keyFile, insecureSkipVerify = false, serverName } = tls;
  if ((certFile === undefined) !== (keyFile === undefined)) {
    throw new Error("a client certificate needs both files, the certificate and its key");
  }
  return {
    rejectUnauthorized: !insecureSkipVerify,
    ...(caFile === undefined ? {} : { ca: readPem(caFile) }),
    ...(certFile === undefined ? {} : { cert: readPem(certFile) }),
    ...(keyFile === undefined ? {} : { key: readPem(keyFile) }),
    // The server name is sent as SNI, which does not allow IP addresses.
    ...(serverName === undefined || isIP(serverName) !== 0 ? {} : { servername: serverName, serverName }),
  };
}

/** Reads a PEM file with certificates or a key. On failure, throws an error that names the file. */
export function readPem(path: string): string {
  let bytes: Buffer;
  try {
    bytes = readFileSync(path);
  } catch (error) {
    const { code = String(error) } = error as NodeJS.ErrnoException;
    throw new Error(`cannot read ${path} (${code})`, { cause: error });
  }
  try {
    // Bun finds nothing in PEM text that is indented or has a byte-order mark, so strip both.
    const text = readSavedText(bytes).replaceAll(/^[ \t]+/gm, "");
    if (text.includes("-----BEGIN ")) return text;
  } catch {
    // The file is binary, for example a DER certificate. The error below covers this case.
  }
  throw new Error(`${path} holds nothing in PEM form`);
}
