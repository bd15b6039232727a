/** Decides the TLS versions and cipher suites, which are the same for clients and peers. */
import { usualCiphers } from "../cipher-suites";
import type { FlagValues, Refuse } from "../flags";
import type { TlsSettings } from "../server-options";

export type TlsProtocol = Pick<TlsSettings, "ciphers" | "minVersion" | "maxVersion">;
type VersionRange = Omit<TlsProtocol, "ciphers">;

const versions = { "TLS1.2": "TLSv1.2", "TLS1.3": "TLSv1.3" } as const;

export function readTlsProtocol(values: FlagValues, refuse: Refuse, warnings: string[]): TlsProtocol {
  const range = versionRangeOf(values, refuse);
  const { openssl, named, warnings: omissions } = values["cipher-suites"];
  warnings.push(...omissions);
  if (named === 0) return { ciphers: usualCiphers, ...range };
  refuseSuitesWithoutTls12(range, refuse);
  const namesTls12Suite = openssl !== "";
  return namesTls12Suite ? { ciphers: openssl, ...range } : withoutTls12(range, refuse);
}

function versionRangeOf(values: FlagValues, refuse: Refuse): VersionRange {
  const minVersion = versions[values["tls-min-version"]];
  const maxVersion = versions[values["tls-max-version"] || "TLS1.3"];
  if (minVersion > maxVersion) refuse("tls-min-version", "must not be greater than --tls-max-version");
  return { minVersion, maxVersion };
}

/** All suites of TLS 1.3 are always offered, so the list would restrict nothing. */
function refuseSuitesWithoutTls12({ minVersion }: VersionRange, refuse: Refuse): void {
  if (minVersion === "TLSv1.3")
    refuse("cipher-suites", "cipher suites cannot be configured when only TLS1.3 is enabled");
}

/** As in Go, a list that names only TLS 1.3 suites turns TLS 1.2 off. That must leave a version to use. */
function withoutTls12({ maxVersion }: VersionRange, refuse: Refuse): TlsProtocol {
  if (maxVersion === "TLSv1.2") refuse("cipher-suites", "must include at least one TLS 1.2 cipher suite");
  return { ciphers: usualCiphers, minVersion: "TLSv1.3", maxVersion };
}
