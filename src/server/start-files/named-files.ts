/** Lists the files outside the data directory without which a member that has data does not start. */
import { statSync } from "node:fs";
import { attempt } from "../../base/attempt";
import type { MasterKeySource } from "../../base/crypto/master-key-source";
import { logDirectoriesOf } from "../../config/log-directories";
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

/**
 * `label` names the files in messages. `warnsIfStale` is set for the credentials that a running member reloads. A bind
 * mount of such a file hides its replacement on the host, so the old credential would silently stay in use.
 */
export const fileKinds = {
  config: { label: "configuration file", warnsIfStale: false },
  log: { label: "log file", warnsIfStale: false },
  masterKey: { label: "master key file", warnsIfStale: false },
  oldMasterKey: { label: "old master key file", warnsIfStale: false },
  clusterSecret: { label: "cluster secret file", warnsIfStale: false },
  clientTls: { label: "client TLS files", warnsIfStale: true },
  peerTls: { label: "peer TLS files", warnsIfStale: true },
  adminToken: { label: "admin token file", warnsIfStale: true },
  signingKey: { label: "token signing key", warnsIfStale: true },
  backupRecipients: { label: "backup recipients file", warnsIfStale: false },
  setup: { label: "setup file", warnsIfStale: false },
} as const;
export type FileKind = keyof typeof fileKinds;

export function filesOf(options: ServerOptions): Record<FileKind, string[]> {
  return {
    config: given(options.configFile?.path),
    log: logDirectoriesOf(options),
    masterKey: keyFile(options.encryption.key),
    oldMasterKey: keyFile(options.encryption.oldKey),
    clusterSecret: given(options.managed?.secretFile),
    clientTls: tlsFiles(options.clientTls),
    peerTls: tlsFiles(options.peerTls),
    adminToken: given(options.adminTokenFile),
    signingKey: given(options.jwt?.publicKeyFile, options.jwt?.privateKeyFile),
    backupRecipients: given(options.effectiveFlags["backup-recipients-file"]),
    setup: given(options.applyFile),
  };
}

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
