/** Detects listeners that other machines can reach without authentication or TLS, for a warning. */
import {
  admitsAnyone,
  type Endpoint,
  hasTls,
  isLoopback,
  type ServerOptions,
  type TlsSettings,
} from "../config/server-options";
import { type Deployment, tlsAdvice } from "../service/deployment/advice";

const outside = (endpoints: readonly Endpoint[]) => endpoints.filter((endpoint) => !isLoopback(endpoint));
const unchecked = (endpoints: readonly Endpoint[], tls: TlsSettings | undefined) =>
  endpoints.find((endpoint) => admitsAnyone(endpoint, tls));

/** A client listener that admits other machines without credentials, unless authentication is enabled. */
export function openClientEndpointOf(options: ServerOptions): Endpoint | undefined {
  const http = options.hasPasswordListeners ? [] : options.listenClientHttpEndpoints;
  return unchecked(outside([...options.listenClientEndpoints, ...http]), options.clientTls);
}

/** A peer listener at which other machines can act as a member without credentials. */
function openPeerEndpointOf({ managed, listenPeerEndpoints, peerTls }: ServerOptions): Endpoint | undefined {
  return managed?.secretFile === undefined ? unchecked(outside(listenPeerEndpoints), peerTls) : undefined;
}

/**
 * Describes the risks and their fixes. Undefined if every listener is on loopback or has TLS and
 * authentication.
 */
export function exposureOf(
  options: ServerOptions,
  needsLogin: boolean,
  deployment: Deployment,
): { risk: string; fix: string } | undefined {
  const clients = outside([...options.listenClientEndpoints, ...options.listenClientHttpEndpoints]);
  const open = needsLogin ? undefined : openClientEndpointOf(options);
  const plain = clients.find((endpoint) => !hasTls(endpoint));
  const peers = outside(options.listenPeerEndpoints);
  const hasSecret = options.managed?.secretFile !== undefined;
  const peer = hasSecret ? peers.find((endpoint) => !hasTls(endpoint)) : openPeerEndpointOf(options);
  const risks: string[] = [];
  const fixes: string[] = [];
  if (open !== undefined) {
    risks.push(`Anyone who can reach ${open.url} can read and write all keys.`);
    fixes.push("Enable authentication at /ui/users.");
  }
  if (plain !== undefined) risks.push(`Keys and passwords are sent to ${plain.url} unencrypted.`);
  if (peer !== undefined) {
    risks.push(
      hasSecret
        ? `Data is replicated to ${peer.url} unencrypted.`
        : `Anyone who can reach ${peer.url} can act as a member.`,
    );
  }
  if (plain !== undefined || peer !== undefined) fixes.push(tlsAdvice(deployment));
  return risks.length === 0 ? undefined : { risk: risks.join(" "), fix: fixes.join(" ") };
}
