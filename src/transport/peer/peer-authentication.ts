/** Checks that a managed member can tell its peers from clients, because a peer can replace members. */
import { hasTls, isLoopback, type ServerOptions } from "../../config/server-options";

/** `sharesCa`: a certificate that the client port accepts also passes on the peer port. */
export function peerAuthenticationProblem(options: ServerOptions, sharesCa: boolean): string | undefined {
  const { managed, peerTls, listenPeerEndpoints } = options;
  if (managed === undefined || managed.secretFile !== undefined) return undefined;
  const listeners = listenPeerEndpoints.filter((listener) => !isLoopback(listener));
  const peers = managed.peers.filter((source) => !isLoopback(source));
  if (listeners.length + peers.length === 0) return undefined;
  const problem = (cause: string) =>
    `managed mode must be able to distinguish peers from clients, but ${cause}. Set ` +
    "--cluster-secret-file, or use peer TLS with a separate CA (--peer-trusted-ca-file) or with " +
    "allowed names (--peer-cert-allowed-cn)";
  if (peerTls === undefined || !listeners.every(hasTls) || peers.some(({ scheme }) => scheme === "http"))
    return problem("peers on other machines connect without TLS");
  if (!peerTls.needsClientCertificate) return problem("peers are not required to present a certificate");
  if (peerTls.allowedCommonNames.length + peerTls.allowedHosts.length > 0) return undefined;
  return sharesCa ? problem("the client port and the peer port trust the same CA") : undefined;
}
