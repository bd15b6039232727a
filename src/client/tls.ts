/**
 * TLS settings for outgoing connections. The files are read again for each connection, so renewed certificates take
 * effect at once.
 */
import { isIP } from "node:net";
import { commandCertificate } from "../base/crypto/client-certificate";
import { type CaSecrets, clientCaBundle } from "../base/crypto/secret-ca";
import { coverFor, keyUsageFix, lacksDigitalSignature } from "./x509/key-usage";
import type { Certificate } from "./x509/parse";
import { certificatesPem, readCas, readCertificates, readPem, readPrivateKey } from "./x509/pem";

/** The TLS settings of a client. Their names follow etcdctl's. */
export interface ClientTls {
  /** PEM file with the CA certificates that verify servers. Default: the system's CAs. */
  readonly caFile?: string | undefined;
  /** The result of `readPem(caFile)`, if the caller has read the file off the event loop. */
  readonly caText?: string;
  /** PEM files with the client's certificate chain and its private key. Set both or neither. */
  readonly certFile?: string | undefined;
  readonly keyFile?: string | undefined;
  /** The cluster secret. Its CAs are trusted, and without `certFile` the client logs in as root. */
  readonly secrets?: CaSecrets;
  /** Accepts every certificate. */
  readonly insecureSkipVerify?: boolean | undefined;
  /** The name that the server's certificate must have. Default: the host being connected to. */
  readonly serverName?: string | undefined;
  /** Set when one member connects to the peer port of another, which accepts a cover (`x509/key-usage.ts`). */
  readonly isMember?: boolean;
}

/** Options for `openSecureSocket` and `openFastSocket`. They are plain data, so they can be sent to a Worker. */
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
  /** The name or IP address that the server's certificate must have. Default: the host being connected to. */
  readonly verifiedName?: string;
  /** Verifies the chain, but not the name. Only for a server that proves its identity in another way. */
  readonly acceptsAnyName?: boolean;
}

/** Loads the PEM files that `tls` names. On failure, throws an error that names the file. */
export function readClientTls(tls: ClientTls): TlsOptions {
  const { caFile, certFile, keyFile, insecureSkipVerify = false, serverName, isMember = false } = tls;
  if ((certFile === undefined) !== (keyFile === undefined)) {
    throw new Error("a client certificate requires both a certificate file and a key file");
  }
  const { secrets } = tls;
  const ca =
    (secrets ? clientCaBundle(secrets) : "") + (caFile === undefined ? "" : readCaFile(caFile, tls.caText));
  const root = secrets && commandCertificate(secrets);
  return {
    rejectUnauthorized: !insecureSkipVerify,
    ...((secrets ?? caFile) !== undefined && { ca }),
    ...(root !== undefined && { cert: root.certificate, key: root.key }),
    ...(certFile !== undefined && readKeyPair(certFile, keyFile!, isMember).texts),
    ...(serverName !== undefined && { verifiedName: serverName }),
    // The server name is sent as SNI, which does not allow IP addresses.
    ...(serverName === undefined || isIP(serverName) !== 0 ? {} : { servername: serverName, serverName }),
  };
}

/** The last CA file that was parsed. A bundle is read for each connection, and can hold hundreds of certificates. */
let lastCaFile: { readonly text: string; readonly ca: string } | undefined;

function readCaFile(path: string, text = readPem(path)): string {
  if (text !== lastCaFile?.text) lastCaFile = { text, ca: certificatesPem(readCas(path, text)) };
  return lastCaFile.ca;
}

interface KeyPair {
  readonly chain: readonly Certificate[];
  /** The options for the runtime. */
  readonly texts: { readonly cert: string; readonly key: string };
}

/** Reads a certificate chain and its key. On failure, throws an error that names the file and the cause. */
export function readKeyPair(certFile: string, keyFile: string, withCover: boolean): KeyPair {
  const chain = readCertificates(certFile);
  const leaf = chain[0]!;
  const key = readPrivateKey(keyFile);
  if (!leaf.x509.checkPrivateKey(key)) {
    throw new Error(`cannot use ${certFile} with ${keyFile}: the key does not match the certificate`);
  }
  const type = key.asymmetricKeyType;
  // The runtime does not even load an ECDSA certificate that lacks the bit.
  if (!withCover && type === "ec" && lacksDigitalSignature(leaf)) {
    throw new Error(`cannot use ${certFile}: it lacks the key usage digitalSignature; ${keyUsageFix}`);
  }
  const cover = withCover && type !== "ed25519" ? coverFor(leaf, key) : "";
  const texts = {
    cert: cover + certificatesPem(chain),
    key: String(key.export({ type: "pkcs8", format: "pem" })),
  };
  return { chain, texts };
}
