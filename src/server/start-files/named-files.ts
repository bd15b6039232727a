/** Lists the files outside the data directory without which a member that has data does not start. */
import { statSync } from "node:fs";
import { attempt } from "../../base/attempt";
import type { MasterKeySource } from "../../base/crypto/master-key-source";
import type { Environment } from "../../config/parse";
import type { ServerOptions, TlsSettings } from "../../config/server-options";
import type { JwtOptions } from "../../service/auth/jwt";
import type { Setup } from "../../service/setup/setup";
import { type CertificateExpiry, tlsPathsOf } from "../../transport/tls/tls-files";

const given = (...paths: (string | undefined)[]): string[] => paths.filter((path) => path !== undefined);
const keyFile = (source: MasterKeySource | undefined) => (source?.kind === "file" ? [source.value] : []);
/** A start creates self-signed certificates again. */
const tlsFiles = (tls: TlsSettings | undefined) =>
  tls === undefined || tls.selfSigned ? [] : tlsPathsOf(tls);

export function filesOf(options: ServerOptions) {
  return {
    "configuration file": given(options.configFile?.path),
    "master key file": keyFile(options.encryption.key),
    "old master key file": keyFile(options.encryption.oldKey),
    "cluster secret file": given(options.managed?.secretFile),
    "client TLS files": tlsFiles(options.clientTls),
    "peer TLS files": tlsFiles(options.peerTls),
    "admin token file": given(options.adminTokenFile),
    "token signing key": given(options.jwt?.publicKeyFile, options.jwt?.privateKeyFile),
    "backup recipients file": given(options.effectiveFlags["backup-recipients-file"]),
    "setup file": given(options.applyFile),
  };
}
export type FileKind = keyof ReturnType<typeof filesOf>;

/** Whether a path can be read only once. Whatever starts the member provides it again. */
export function isPipe(path: string): boolean {
  // Reading the file reports any error.
  return attempt(() => /^\/(?:dev\/(?:fd\/|stdin$)|proc\/)/.test(path) || statSync(path).isFIFO()) ?? false;
}

export interface ReadJob {
  readonly options: ServerOptions;
  readonly environment: Environment;
  /** The paths that were pipes at the start. They may be gone by now. */
  readonly pipes: readonly string[];
  /** Maps each path that is not a pipe to its bind mount source at startup ("" if it was not a mount point). */
  readonly mounts: ReadonlyMap<string, string>;
  /** What was unusable the last time. */
  readonly failing: readonly FileKind[];
  readonly only: FileKind | undefined;
}

export interface Findings {
  /** The fingerprint of each path from before it was read. */
  readonly fingerprints: Map<string, string>;
  /** Whether a file is on another file system than the data directory. */
  isOutside?: boolean;
  readonly problems: Map<FileKind, string>;
  readonly masterKeyIds: Map<FileKind, string>;
  /** The sources of the master keys that the next start would use. */
  keySources?: ServerOptions["encryption"];
  /** Set if a master key comes from a command, a KMS or a pipe. */
  hasUnreadKey?: boolean;
  /** Identifies the cluster secrets within this process. The member uses the first, and accepts all. */
  secretIds?: readonly string[];
  /** `isTrusted` is true if this member's own peer CA file contains the certificate's CA. */
  peerCertificate?: { readonly expiries: readonly CertificateExpiry[]; readonly isTrusted: boolean };
  setup?: Setup | undefined;
  /** Whether the last read error was temporary, such as EMFILE. */
  isTemporary?: boolean;
  /** Set if a token or TLS file was deleted or moved but is still readable, as through a bind mount. */
  deleted?: FileKind;
  adminToken?: string;
  tokenMount?: string;
  jwt?: JwtOptions;
}
