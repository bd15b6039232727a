/** Logs connections that are refused before a request was read, with the messages and errors of etcd. */
import { X509Certificate } from "node:crypto";
import { isIP } from "node:net";
import type { TLSSocket } from "node:tls";
import { type Logger, OncePerMinute } from "../../log";
import { altNames } from "./client-check";

/** The listener on which a connection arrived, by etcd's name for it. */
export type EndpointKind = "client" | "peer";

/** A connection, as far as it is known. */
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
    // Port scans and health checks of load balancers end like this, so etcd logs it at level debug too.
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

/** Go's words for the errors of a handshake, by the runtime's codes. */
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
  // A client of OpenSSL that does not trust the server's certificate ends the handshake like this.
  ERR_SSL_BAD_PACKET_LENGTH: "local error: tls: bad record MAC",
  ERR_SSL_DECRYPTION_FAILED_OR_BAD_RECORD_MAC: "local error: tls: bad record MAC",
  ECONNRESET: "EOF",
};

/** The alerts with which a client refuses this server, as Go calls them. */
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

/** The error of a client whose server's certificate is for other names. */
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

/** Why a handshake failed, in Go's words as far as there are some. */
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
