/** Logs connections that are refused before their first request. The log messages are the same as etcd's. */
import { X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import type { TLSSocket } from "node:tls";
import { type Logger, OncePerMinute } from "../../log";
import { altNames } from "./client-check";

/** The listener on which a connection arrived, by etcd's name for it. */
export type EndpointKind = "client" | "peer";

/** The remote address of a refused connection, if it is known. */
export interface RefusedConnection {
  readonly remoteAddress?: string | undefined;
  readonly remotePort?: number | undefined;
}

export const notTls = "tls: first record does not look like a TLS handshake";
export const tlsToPlain = "tls: a TLS handshake came to an endpoint without TLS";

export class Rejections {
  readonly #seldom = new OncePerMinute();

  constructor(
    private readonly log: Logger,
    private readonly endpoint: EndpointKind,
  ) {}

  /** Logs one line per minute for each cause and address. */
  report(connection: RefusedConnection, error: string, certificate?: X509Certificate, serverName = ""): void {
    const { remoteAddress = "unix", remotePort } = connection;
    // Port scans and load balancer health checks cause "EOF", so it is logged at debug level, as in etcd.
    const level = error === "EOF" ? "debug" : "warn";
    this.#seldom.run(`${remoteAddress} ${error.replaceAll(/\d+/g, "#")}`, (suppressed) =>
      this.log[level](`rejected connection on ${this.endpoint} endpoint`, {
        "remote-addr": remotePort === undefined ? remoteAddress : withPort(remoteAddress, remotePort),
        "server-name": serverName,
        ...(certificate !== undefined && {
          "ip-addresses": altNames(certificate, "IP Address"),
          "dns-names": altNames(certificate, "DNS"),
        }),
        error,
        ...(suppressed > 0 && { suppressed }),
      }),
    );
  }
}

function withPort(address: string, port: number): string {
  const plain = address.replace(/^::ffff:(?=\d+\.)/, "");
  return plain.includes(":") ? `[${plain}]:${port}` : `${plain}:${port}`;
}

/** The certificate that the other side sent, if any. */
export function certificateOf(socket: TLSSocket): X509Certificate | undefined {
  const raw = socket.getPeerCertificate()?.raw as Buffer | undefined;
  return raw === undefined ? undefined : new X509Certificate(raw);
}

const unverified = "tls: failed to verify certificate: x509: ";

/** Maps Bun's TLS error codes to the messages of Go's TLS library, which etcd logs. */
const wordsOfGo: Readonly<Record<string, string>> = {
  ERR_SSL_PEER_DID_NOT_RETURN_A_CERTIFICATE: "tls: client didn't provide a certificate",
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: `${unverified}certificate signed by unknown authority`,
  UNABLE_TO_GET_ISSUER_CERT: `${unverified}certificate signed by unknown authority`,
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY: `${unverified}certificate signed by unknown authority`,
  SELF_SIGNED_CERT_IN_CHAIN: `${unverified}certificate signed by unknown authority`,
  DEPTH_ZERO_SELF_SIGNED_CERT: `${unverified}certificate signed by unknown authority`,
  CERT_SIGNATURE_FAILURE: `${unverified}certificate signed by unknown authority`,
  INVALID_PURPOSE: `${unverified}certificate specifies an incompatible key usage`,
  ERR_SSL_HTTP_REQUEST: notTls,
  ERR_SSL_WRONG_VERSION_NUMBER: notTls,
  ERR_SSL_UNSUPPORTED_PROTOCOL: "tls: client offered only unsupported versions",
  ERR_SSL_NO_SHARED_CIPHER: "tls: no cipher suite supported by both client and server",
  ERR_SSL_NO_APPLICATION_PROTOCOL: "tls: client requested unsupported application protocols",
  ERR_TLS_HANDSHAKE_TIMEOUT: "tls: the handshake took too long",
  // The next two errors occur when an OpenSSL client aborts because it does not trust the server's certificate.
  ERR_SSL_BAD_PACKET_LENGTH: "local error: tls: bad record MAC",
  ERR_SSL_DECRYPTION_FAILED_OR_BAD_RECORD_MAC: "local error: tls: bad record MAC",
  ECONNRESET: "EOF",
};

/** Go's names for the TLS alerts with which the other side aborts a handshake. */
const alerts: readonly (readonly [RegExp, string])[] = [
  [/ALERT_BAD_CERTIFICATE$/, "bad certificate"],
  [/ALERT_UNKNOWN_CA$/, "unknown certificate authority"],
  [/ALERT_CERTIFICATE_UNKNOWN$/, "unknown certificate"],
  [/ALERT_CERTIFICATE_EXPIRED$/, "expired certificate"],
  [/ALERT_CERTIFICATE_REVOKED$/, "revoked certificate"],
  [/ALERT_UNSUPPORTED_CERTIFICATE$/, "unsupported certificate"],
  [/ALERT_CERTIFICATE_REQUIRED$/, "certificate required"],
  [/ALERT_HANDSHAKE_FAILURE$/, "handshake failure"],
  [/ALERT_PROTOCOL_VERSION$/, "protocol version not supported"],
];

/** A TLS error. `host` and `cert` are set if the server's certificate does not match the host name. */
interface NameError extends NodeJS.ErrnoException {
  readonly host?: string;
  readonly cert?: { readonly subjectaltname?: string };
}

function wrongName({ host = "", cert }: NameError): string {
  const names = altNames({ subjectAltName: cert?.subjectaltname }, isIP(host) === 0 ? "DNS" : "IP Address");
  if (names.length > 0) return `${unverified}certificate is valid for ${names.join(", ")}, not ${host}`;
  return isIP(host) === 0
    ? `${unverified}certificate is not valid for any names, but wanted to match ${host}`
    : `${unverified}cannot validate certificate for ${host} because it doesn't contain any IP SANs`;
}

/** Why a TLS handshake failed. Uses the message of Go's TLS library, as etcd does, if there is an equivalent. */
export function handshakeProblem(error: NameError, certificate?: X509Certificate): string {
  const { code = "", message } = error;
  if (code === "ERR_TLS_CERT_ALTNAME_INVALID") return wrongName(error);
  if (certificate !== undefined && (code === "CERT_HAS_EXPIRED" || code === "CERT_NOT_YET_VALID")) {
    const { validFrom, validTo } = certificate;
    const time = (date: Date): string => date.toISOString().replace(/\.\d+/, "");
    const [relation, bound] = code === "CERT_HAS_EXPIRED" ? ["after", validTo] : ["before", validFrom];
    const now = time(new Date());
    return `${unverified}certificate has expired or is not yet valid: current time ${now} is ${relation} ${time(new Date(bound))}`;
  }
  const alert = alerts.find(([form]) => form.test(code))?.[1];
  if (alert !== undefined) return `remote error: tls: ${alert}`;
  const reason = /OPENSSL_internal:(\w+)/.exec(message)?.[1]?.toLowerCase().replaceAll("_", " ");
  return wordsOfGo[code] ?? `tls: ${reason ?? message}`;
}
