/**
 * Decides which certificate a listener has and which it requests, and refuses flags that would silently protect nothing.
 * Clients and peers have the same flags under different names. `../tls-settings.ts` applies these rules in order.
 */
import type { FlagName, FlagValues, Refuse } from "../flags";
import { type Endpoint, hasTls } from "../server-options";

export type ListenerKind = "client" | "peer";

/** The name of each TLS flag, for the client listeners or for the peer listener. */
export function tlsFlagsOf(kind: ListenerKind) {
  const prefix = kind === "peer" ? "peer-" : "";
  return {
    certFile: `${prefix}cert-file`,
    keyFile: `${prefix}key-file`,
    clientCertFile: `${prefix}client-cert-file`,
    clientKeyFile: `${prefix}client-key-file`,
    certAuth: `${prefix}client-cert-auth`,
    trustedCaFile: `${prefix}trusted-ca-file`,
    crlFile: `${kind}-crl-file`,
    allowedCommonNames: `${kind}-cert-allowed-cn`,
    allowedHosts: `${kind}-cert-allowed-hostname`,
    auto: `${prefix}auto-tls`,
  } as const satisfies Record<string, FlagName>;
}

/** All client listeners, or all peer listeners. */
export interface Listener {
  readonly kind: ListenerKind;
  readonly endpoints: readonly Endpoint[];
  readonly flags: ReturnType<typeof tlsFlagsOf>;
  readonly values: FlagValues;
}

/** Whether the user has turned this flag on, or given it a value. */
export type IsGiven = (name: FlagName) => boolean;

/** As in etcd, a certificate file takes precedence over auto TLS. */
export function isSelfSigned({ flags, values }: Listener): boolean {
  return values[flags.auto] && values[flags.certFile] === "";
}

/** The certificate comes from a file, from auto TLS, or from the cluster secret (`--secure`). */
export function hasCertificate({ flags, values }: Listener): boolean {
  return values[flags.certFile] !== "" || values[flags.auto] || values.secure;
}

/**
 * As in etcd, a trusted CA alone makes client certificates mandatory. `--secure` requires them only of peers, because
 * clients can log in with a password.
 */
export function needsClientCertificate({ kind, flags, values }: Listener): boolean {
  return values[flags.certAuth] || values[flags.trustedCaFile] !== "" || (values.secure && kind === "peer");
}

/** As in etcd, only the certificate of a peer must match the address that it connects from. `--secure` omits that check. */
export function checksClientAddress({ kind, values }: Listener): boolean {
  return kind === "peer" && !values["peer-skip-client-san-verification"] && !values.secure;
}

export function refuseIncompleteKeyPairs({ flags, values }: Listener, refuse: Refuse): void {
  for (const [certFile, keyFile] of [
    [flags.certFile, flags.keyFile],
    [flags.clientCertFile, flags.clientKeyFile],
  ] as const) {
    if (values[certFile] !== "" && values[keyFile] === "") refuse(certFile, `requires --${keyFile}`);
    if (values[certFile] === "" && values[keyFile] !== "") refuse(keyFile, `requires --${certFile}`);
  }
}

export function warnOfIgnoredAutoTls(listener: Listener, warnings: string[]): void {
  const { kind, flags, values } = listener;
  if (values[flags.auto] && !isSelfSigned(listener))
    warnings.push(`ignoring ${kind} auto TLS since certs given`);
}

/** Warns, with etcd's text, about each URL that is served without TLS although TLS flags are set. */
export function warnOfPlainUrls({ kind, endpoints, flags, values }: Listener, warnings: string[]): void {
  const cause = kind === "client" ? "scheme is http or unix while" : "scheme is HTTP while";
  for (const { url } of endpoints.filter((endpoint) => !hasTls(endpoint))) {
    if (values[flags.certFile] !== "")
      warnings.push(`${cause} key and cert files are present; ignoring key and cert files: ${url}`);
    if (values[flags.certAuth])
      warnings.push(
        `${cause} --${flags.certAuth} is enabled; ignoring client cert auth for this URL: ${url}`,
      );
  }
}

/**
 * Without a TLS URL, these flags restrict nobody. etcd only warns. Settings derived from `--certs-dir` are exempt,
 * because one directory serves both listeners, and they can switch to TLS one after the other.
 */
export function refuseRestrictionsWithoutTlsUrl(listener: Listener, isGiven: IsGiven, refuse: Refuse): void {
  const { kind, endpoints, flags } = listener;
  if (endpoints.some(hasTls)) return;
  const name = [
    flags.certAuth,
    flags.trustedCaFile,
    flags.crlFile,
    flags.allowedCommonNames,
    flags.allowedHosts,
  ].find(isGiven);
  const certificate = hasCertificate(listener) ? "" : ` with --${flags.certFile} and --${flags.keyFile}`;
  if (name !== undefined)
    refuse(name, `requires ${kind} TLS; use https in --listen-${kind}-urls${certificate}, or remove it`);
}

/** Call this if no URL of the listener uses TLS. */
export function refuseUnusedCertificate({ kind, flags }: Listener, isGiven: IsGiven, refuse: Refuse): void {
  const name = [flags.certFile, flags.auto].find(isGiven);
  if (name !== undefined)
    refuse(
      name,
      `encrypts nothing, because no ${kind} URL uses TLS; use https in --listen-${kind}-urls, or remove it`,
    );
}

/** etcd would trust the system's CAs, but a public CA issues certificates to anyone who has a domain. */
export function refuseAuthWithoutCa({ flags, values }: Listener, refuse: Refuse): void {
  // With --secure, the CA is derived from the cluster secret.
  if (values[flags.certAuth] && values[flags.trustedCaFile] === "" && !values.secure)
    refuse(
      flags.certAuth,
      `requires --${flags.trustedCaFile}; set it to the CA that issues the accepted certificates`,
    );
}

export function refuseTlsUrlWithoutCertificate(listener: Listener, refuse: Refuse): void {
  const { kind, endpoints, flags } = listener;
  const tlsEndpoint = endpoints.find(hasTls);
  if (tlsEndpoint === undefined || hasCertificate(listener)) return;
  const needed = `TLS key/cert (--${flags.certFile}, --${flags.keyFile}) must be provided`;
  refuse(`listen-${kind}-urls`, `${needed} for ${kind} url ${tlsEndpoint.url} with HTTPS scheme`);
}

/** Metrics listeners have no TLS flags of their own, and use the certificate of the client listeners. */
export function refuseTlsMetricsWithoutCertificate(
  metricsEndpoints: readonly Endpoint[],
  client: Listener,
  refuse: Refuse,
): void {
  if (metricsEndpoints.some(hasTls) && !hasCertificate(client))
    refuse(
      "listen-metrics-urls",
      "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url",
    );
}

export function refuseBothAllowLists({ flags, values }: Listener, refuse: Refuse): void {
  if (values[flags.allowedCommonNames].length > 0 && values[flags.allowedHosts].length > 0)
    refuse(flags.allowedHosts, `and --${flags.allowedCommonNames} are mutually exclusive`);
}

/** Allow lists and revocation lists check client certificates, so they protect nothing if none is requested. */
export function refuseUnenforcedRestrictions(listener: Listener, refuse: Refuse): void {
  const { flags, values } = listener;
  // With --secure, a client can present a certificate even where none is required.
  const requestsCertificate = needsClientCertificate(listener) || values.secure;
  if (requestsCertificate) return;
  for (const name of [flags.allowedCommonNames, flags.allowedHosts, flags.crlFile])
    if (values[name].length > 0)
      refuse(name, `requires --${flags.trustedCaFile}; otherwise no client certificate is requested`);
}

/**
 * Where `--secure` makes certificates optional, a client can avoid an allow list by presenting none. A revocation list needs
 * no warning, because it only promises to reject certain certificates.
 */
export function warnOfAvoidableAllowLists(listener: Listener, warnings: string[]): void {
  const { flags, values } = listener;
  const isCertificateOptional = values.secure && !needsClientCertificate(listener);
  if (!isCertificateOptional) return;
  for (const name of [flags.allowedCommonNames, flags.allowedHosts])
    if (values[name].length > 0)
      warnings.push(
        `--${name} does not restrict clients that log in without a certificate; add --${flags.certAuth} to reject them`,
      );
}

/** A member presents its listener's certificate to other members, unless it has a separate client certificate. */
export function refuseSelfSignedPeersWithCa(listener: Listener, refuse: Refuse): void {
  const { kind, flags, values } = listener;
  const presentsSelfSigned = kind === "peer" && isSelfSigned(listener) && values[flags.clientCertFile] === "";
  if (presentsSelfSigned && needsClientCertificate(listener))
    refuse(
      flags.trustedCaFile,
      `cannot be combined with --${flags.auto}: members would reject each other's self-signed certificates`,
    );
}

/** The validity is checked only if a certificate is generated with it. */
export function refuseValidityOutOfRange(listener: Listener, refuse: Refuse): void {
  const years = listener.values["self-signed-cert-validity"];
  if (isSelfSigned(listener) && (years < 1 || years > 100))
    refuse("self-signed-cert-validity", `${years} is out of range; specify 1 to 100 years`);
}
