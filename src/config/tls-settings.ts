/** Combines the TLS flags of the client listeners, or of the peer listener, by etcd's rules. */
import { join } from "node:path";
import type { Refuse } from "./flags";
import type { ParsedFlags } from "./parsed-flags";
import {
  checksClientAddress,
  hasCertificate,
  type IsGiven,
  isSelfSigned,
  type Listener,
  needsClientCertificate,
  refuseAuthWithoutCa,
  refuseBothAllowLists,
  refuseIncompleteKeyPairs,
  refuseRestrictionsWithoutTlsUrl,
  refuseSelfSignedPeersWithCa,
  refuseTlsMetricsWithoutCertificate,
  refuseTlsUrlWithoutCertificate,
  refuseUnenforcedRestrictions,
  refuseUnusedCertificate,
  refuseValidityOutOfRange,
  tlsFlagsOf,
  warnOfAvoidableAllowLists,
  warnOfIgnoredAutoTls,
  warnOfPlainUrls,
} from "./rules/listener-tls";
import { readTlsProtocol, type TlsProtocol } from "./rules/tls-protocol";
import { type Endpoint, hasTls, type TlsSettings } from "./server-options";

interface TlsInput extends ParsedFlags {
  readonly dataDirectory: string;
  readonly warnings: string[];
}

/**
 * Reads the TLS settings for clients and for peers. Each result is undefined if its listener has no certificate.
 * `clientTls` is also undefined if no URL uses TLS, as with `--certs-dir` for peers only.
 */
export function readTls(
  clientEndpoints: readonly Endpoint[],
  metricsEndpoints: readonly Endpoint[],
  peerEndpoints: readonly Endpoint[],
  { values, shown, dataDirectory, refuse, warnings }: TlsInput,
): { readonly clientTls: TlsSettings | undefined; readonly peerTls: TlsSettings | undefined } {
  const client: Listener = {
    kind: "client",
    endpoints: clientEndpoints,
    flags: tlsFlagsOf("client"),
    values,
  };
  const peer: Listener = { kind: "peer", endpoints: peerEndpoints, flags: tlsFlagsOf("peer"), values };
  const protocol = readTlsProtocol(values, refuse, warnings);
  const isGiven: IsGiven = (name) => String(values[name] || "") !== "" && shown(name) !== shown("certs-dir");
  checkListener(client, isGiven, refuse, warnings);
  refuseTlsMetricsWithoutCertificate(metricsEndpoints, client, refuse);
  checkListener(peer, isGiven, refuse, warnings);
  // `values.join` is undefined if --join could not be parsed.
  const joinEndpoints = (values.join as readonly Endpoint[] | undefined) ?? [];
  const usesClientTls = [...clientEndpoints, ...metricsEndpoints, ...joinEndpoints].some(hasTls);
  const usesPeerTls = peerEndpoints.some(hasTls);
  if (!usesClientTls) refuseUnusedCertificate(client, isGiven, refuse);
  if (!usesPeerTls) refuseUnusedCertificate(peer, isGiven, refuse);
  if (values["certs-dir"] !== "" && !usesClientTls && !usesPeerTls)
    refuse(
      "certs-dir",
      "encrypts nothing, because no URL uses TLS; use https in --listen-client-urls and --listen-peer-urls, or remove it",
    );
  return {
    clientTls: usesClientTls ? settingsOf(client, protocol, dataDirectory) : undefined,
    peerTls: settingsOf(peer, protocol, dataDirectory),
  };
}

function checkListener(listener: Listener, isGiven: IsGiven, refuse: Refuse, warnings: string[]): void {
  refuseIncompleteKeyPairs(listener, refuse);
  warnOfIgnoredAutoTls(listener, warnings);
  warnOfPlainUrls(listener, warnings);
  refuseTlsUrlWithoutCertificate(listener, refuse);
  if (hasCertificate(listener)) {
    refuseAuthWithoutCa(listener, refuse);
    refuseBothAllowLists(listener, refuse);
    refuseUnenforcedRestrictions(listener, refuse);
    warnOfAvoidableAllowLists(listener, warnings);
    refuseSelfSignedPeersWithCa(listener, refuse);
    refuseValidityOutOfRange(listener, refuse);
  }
  refuseRestrictionsWithoutTlsUrl(listener, isGiven, refuse);
}

function settingsOf(
  listener: Listener,
  protocol: TlsProtocol,
  dataDirectory: string,
): TlsSettings | undefined {
  if (!hasCertificate(listener)) return undefined;
  const { kind, endpoints, flags, values } = listener;
  const isGenerated = isSelfSigned(listener);
  const directory = join(dataDirectory, "fixtures", kind);
  const hosts = [...new Set(endpoints.map(({ host }) => host))];
  const outgoing = { certFile: values[flags.clientCertFile], keyFile: values[flags.clientKeyFile] };
  return {
    certFile: isGenerated ? join(directory, "cert.pem") : values[flags.certFile] || undefined,
    keyFile: isGenerated ? join(directory, "key.pem") : values[flags.keyFile] || undefined,
    ...(values.secure && { secure: { hosts: values["tls-san"] } }),
    selfSigned: isGenerated ? { years: values["self-signed-cert-validity"], hosts } : undefined,
    outgoing: outgoing.certFile === "" ? undefined : outgoing,
    needsClientCertificate: needsClientCertificate(listener),
    trustedCaFile: values[flags.trustedCaFile] || undefined,
    crlFile: values[flags.crlFile] || undefined,
    allowedCommonNames: values[flags.allowedCommonNames],
    allowedHosts: values[flags.allowedHosts],
    checksClientAddress: checksClientAddress(listener),
    ...protocol,
  };
}
