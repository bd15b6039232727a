/** Applies TLS settings to listeners, and to the connections that this server opens. */
import { type ClientTls, readClientTls } from "../../client/tls";
import { sentChain } from "../../client/x509/handshake";
import { CertificateError } from "../../client/x509/verify";
import type { Logger } from "../../log";
import type { TlsSettings } from "../../server-options";
import type { SecurityOptions } from "../listener";
import type { OutgoingTls } from "../peer/dial";
import { nameProblem } from "./client-check";
import { type EndpointKind, type RefusedConnection, Rejections } from "./rejections";
import { TlsDoor, type TlsDoorOptions } from "./tls-door";
import type { TlsFiles } from "./tls-files";

/** Creates the TLS acceptor for a client or peer listener, and a logger for the connections that it rejects. */
export function listenerTls(
  files: TlsFiles | undefined,
  kind: EndpointKind,
  protocols: TlsDoorOptions["protocols"],
  log: Logger,
  onRejected?: (connection: RefusedConnection) => void,
): SecurityOptions {
  const rejections = new Rejections(log, kind, onRejected);
  return {
    rejections,
    ...(files !== undefined && {
      tls: (secured) => new TlsDoor({ files, protocols, rejections }, secured),
    }),
  };
}

/** Derives the TLS settings for outgoing connections from a listener's settings. */
export function clientTlsOf(settings: TlsSettings | undefined): ClientTls {
  if (settings === undefined) return {};
  const { certFile, keyFile } = settings.outgoing ?? settings;
  // Self-signed certificates (--auto-tls, --peer-auto-tls) have no CA to verify them against.
  const insecureSkipVerify = settings.selfSigned !== undefined;
  return { certFile, keyFile, caFile: settings.trustedCaFile, insecureSkipVerify };
}

/**
 * TLS settings for dialing other members. As in etcd, the peer listener's allowed TLS versions, ciphers and certificate
 * names also apply to these outgoing connections.
 */
export function outgoingTls(settings: TlsSettings): OutgoingTls {
  const { ciphers, minVersion, maxVersion } = settings;
  const files = { ...clientTlsOf(settings), isMember: true };
  return {
    options: () => ({ ...readClientTls(files), ciphers, minVersion, maxVersion }),
    problemOf(socket) {
      const chain = sentChain(socket.getPeerCertificate(true), true);
      if (chain instanceof CertificateError) return chain.message;
      return chain[0] && nameProblem(chain[0], settings);
    },
  };
}
