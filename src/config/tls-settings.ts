/** Combines the TLS flags of the client listeners, or of the peer listener, by etcd's rules. */
import { join } from "node:path";
import { type Endpoint, hasTls, type TlsSettings, type TlsVersion } from "./server-options";
import { usualCiphers } from "./cipher-suites";
import type { FlagName, FlagValues, Refuse } from "./flags";

type Kind = "client" | "peer";

/** The name of each TLS flag, for the client listeners or for the peer listener. */
function flagsOf(kind: Kind) {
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

const versions = { "TLS1.2": "TLSv1.2", "TLS1.3": "TLSv1.3" } as const;

interface TlsInput {
  readonly values: FlagValues;
  readonly dataDirectory: string;
  readonly refuse: Refuse;
  readonly warnings: string[];
}

type Protocol = Pick<TlsSettings, "ciphers" | "minVersion" | "maxVersion">;

/**
 * Reads the TLS settings for clients and for peers. Each result is undefined if neither a certificate file nor auto
 * TLS is set. `clientTls` is also undefined if no URL uses TLS, because etcd then ignores the certificate files.
 */
export function readTls(
  clientEndpoints: readonly Endpoint[],
  metricsEndpoints: readonly Endpoint[],
  peerEndpoints: readonly Endpoint[],
  input: TlsInput,
): { readonly clientTls: TlsSettings | undefined; readonly peerTls: TlsSettings | undefined } {
  const protocol = readProtocol(input);
  const clientTls = listenerTls("client", clientEndpoints, protocol, input);
  if (clientTls === undefined && metricsEndpoints.some(hasTls)) {
    const missing = "client TLS key/cert (--cert-file, --key-file) must be provided for metrics secure url";
    input.refuse("listen-metrics-urls", missing);
  }
  // `values.join` is undefined if --join could not be parsed.
  const joined = (input.values.join as readonly Endpoint[] | undefined) ?? [];
  const isNeeded = [...clientEndpoints, ...metricsEndpoints, ...joined].some(hasTls);
  return {
    clientTls: isNeeded ? clientTls : undefined,
    peerTls: listenerTls("peer", peerEndpoints, protocol, input),
  };
}

function listenerTls(
  kind: Kind,
  endpoints: readonly Endpoint[],
  protocol: Protocol,
  input: TlsInput,
): TlsSettings | undefined {
  const { values, refuse, warnings, dataDirectory } = input;
  const flags = flagsOf(kind);
  refuseHalfPair(flags.certFile, flags.keyFile, input);
  refuseHalfPair(flags.clientCertFile, flags.clientKeyFile, input);
  const certFile = values[flags.certFile];
  const isAuto = values[flags.auto] && certFile === "";
  if (values[flags.auto] && !isAuto) warnings.push(`ignoring ${kind} auto TLS since certs given`);
  warnPlain(kind, endpoints, input);
  if (certFile === "" && !isAuto && !values.secure) {
    const secure = endpoints.find(hasTls);
    if (secure === undefined) return undefined;
    const needed = `TLS key/cert (--${flags.certFile}, --${flags.keyFile}) must be provided`;
    return refuse(`listen-${kind}-urls`, `${needed} for ${kind} url ${secure.url} with HTTPS scheme`);
  }

  const trustedCaFile = values[flags.trustedCaFile] || undefined;
  const needsClientCertificate =
    values[flags.certAuth] || trustedCaFile !== undefined || (values.secure && kind === "peer");
  if (isAuto && values[flags.certAuth] && trustedCaFile === undefined) {
    refuse(flags.certAuth, `requires --${flags.trustedCaFile} when used with --${flags.auto}`);
  }
  const [allowedCommonNames, allowedHosts] = [values[flags.allowedCommonNames], values[flags.allowedHosts]];
  if (allowedCommonNames.length > 0 && allowedHosts.length > 0) {
    refuse(flags.allowedHosts, `and --${flags.allowedCommonNames} are mutually exclusive`);
  }
  for (const name of [flags.allowedCommonNames, flags.allowedHosts, flags.crlFile] as const) {
    if (values[name].length === 0 || needsClientCertificate) continue;
    if (!values.secure)
      refuse(name, `requires --${flags.trustedCaFile}; otherwise no client certificate is requested`);
    else if (name !== flags.crlFile)
      warnings.push(
        `--${name} does not restrict clients that log in without a certificate; add --${flags.certAuth} to reject them`,
      );
  }
  if (kind === "peer" && isAuto && needsClientCertificate && values[flags.clientCertFile] === "") {
    refuse(
      flags.trustedCaFile,
      `cannot be combined with --${flags.auto}: members would reject each other's self-signed certificates`,
    );
  }
  const years = values["self-signed-cert-validity"];
  if (isAuto && (years < 1 || years > 100))
    refuse("self-signed-cert-validity", `${years} is out of range; specify 1 to 100 years`);
  const directory = join(dataDirectory, "fixtures", kind);
  const outgoing = { certFile: values[flags.clientCertFile], keyFile: values[flags.clientKeyFile] };
  return {
    certFile: isAuto ? join(directory, "cert.pem") : certFile || undefined,
    keyFile: isAuto ? join(directory, "key.pem") : values[flags.keyFile] || undefined,
    ...(values.secure && { secure: { hosts: values["tls-san"] } }),
    selfSigned: isAuto ? { years, hosts: [...new Set(endpoints.map(({ host }) => host))] } : undefined,
    outgoing: outgoing.certFile === "" ? undefined : outgoing,
    needsClientCertificate,
    trustedCaFile,
    crlFile: values[flags.crlFile] || undefined,
    allowedCommonNames,
    allowedHosts,
    checksClientAddress: kind === "peer" && !values["peer-skip-client-san-verification"] && !values.secure,
    ...protocol,
  };
}

type FileFlag = ReturnType<typeof flagsOf>["certFile" | "keyFile" | "clientCertFile" | "clientKeyFile"];

function refuseHalfPair(certFile: FileFlag, keyFile: FileFlag, { values, refuse }: TlsInput): void {
  if (values[certFile] !== "" && values[keyFile] === "") refuse(certFile, `requires --${keyFile}`);
  if (values[certFile] === "" && values[keyFile] !== "") refuse(keyFile, `requires --${certFile}`);
}

/** Warns, with etcd's text, about each URL that is served without TLS although TLS flags are set. */
function warnPlain(kind: Kind, endpoints: readonly Endpoint[], { values, warnings }: TlsInput): void {
  const flags = flagsOf(kind);
  const cause = kind === "client" ? "scheme is http or unix while" : "scheme is HTTP while";
  for (const endpoint of endpoints) {
    if (hasTls(endpoint)) continue;
    const { url } = endpoint;
    if (values[flags.certFile] !== "") {
      warnings.push(`${cause} key and cert files are present; ignoring key and cert files: ${url}`);
    }
    if (values[flags.certAuth]) {
      warnings.push(
        `${cause} --${flags.certAuth} is enabled; ignoring client cert auth for this URL: ${url}`,
      );
    }
  }
}

function readProtocol({ values, refuse, warnings }: TlsInput): Protocol {
  const minVersion: TlsVersion = versions[values["tls-min-version"]];
  const maxVersion: TlsVersion = versions[values["tls-max-version"] || "TLS1.3"];
  if (minVersion > maxVersion) refuse("tls-min-version", `must not be greater than --tls-max-version`);
  const { openssl, named, warnings: omissions } = values["cipher-suites"];
  warnings.push(...omissions);
  if (named === 0) return { ciphers: usualCiphers, minVersion, maxVersion };
  if (minVersion === "TLSv1.3") {
    refuse("cipher-suites", "cipher suites cannot be configured when only TLS1.3 is enabled");
  }
  if (openssl !== "") return { ciphers: openssl, minVersion, maxVersion };
  // The list names only TLS 1.3 suites. As in Go, that turns TLS 1.2 off.
  if (maxVersion === "TLSv1.2") refuse("cipher-suites", "must include at least one TLS 1.2 cipher suite");
  return { ciphers: usualCiphers, minVersion: "TLSv1.3", maxVersion };
}
