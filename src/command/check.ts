/** `keelson --check`: shows the effective settings and where each comes from. It starts nothing and changes nothing. */
import { isDeletedMount } from "../base/files/file-mount";
import { passwordWarningOf } from "../base/files/secret-file";
import { attempt, withContext } from "../base/attempt";
import { messageOf } from "../base/errors";
import { downgradeProblem, refuseSecretAsKey } from "../bootstrap/managed/secure-mode";
import { readClientTls } from "../client/tls";
import { hostProblem } from "../client/x509/host-names";
import { readCertificates } from "../client/x509/pem";
import { hasMember } from "../member/data-directory";
import { systemDisk } from "../storage/disk";
import { readMasterKeyFile } from "../storage/encryption/master-key";
import { silentLogger } from "../base/log";
import type { Environment, ParsedCommand } from "../config/parse";
import type { ServerOptions } from "../config/server-options";
import { readStandbyLogin } from "../config/standby-settings";
import { Jwt, readJwtOptions } from "../service/auth/jwt";
import { foundingProblem } from "../service/backups/encryption-choice";
import { applyFileWarnings, type Setup } from "../service/setup/setup";
import { openApplyFile } from "../service/setup/setup-file";
import { readSecretFile } from "../transport/peer/cluster-secret";
import { peerAuthenticationProblem } from "../transport/peer/peer-authentication";
import { sharedCaWarning } from "../transport/tls/own-problems";
import { TlsFiles } from "../transport/tls/tls-files";
import type { FlagName } from "../config/flags";
import { logDirectoryProblem } from "../config/log-directories";
import { readTokenFile } from "./token-file";

type Check = Extract<ParsedCommand, { kind: "check" }> & {
  /** Why a start would be refused although the settings are valid. */
  readonly refusal?: string | undefined;
};

/** Where the command writes its output. Tests replace it. */
export interface CheckOutput {
  out(text: string): void;
  error(text: string): void;
}

const processOutput: CheckOutput = {
  out: (text) => void process.stdout.write(text),
  error: (text) => void process.stderr.write(text),
};

/** Shows the settings. Returns the exit code, which is 2 when a start with these settings would fail. */
export function showSettings(check: Check, output: CheckOutput = processOutput): number {
  const { options, json } = check;
  const { problem = check.refusal, warnings: aboutFiles } = startProblemsOf(options, process.env);
  const warnings = [...check.warnings, ...aboutFiles];
  const settings = Object.entries(options.effectiveFlags).map(([name, value]) => ({
    name,
    value,
    from: options.settingOrigins[name] ?? "default",
  }));
  if (json) output.out(`${JSON.stringify({ settings, warnings, ...(problem && { problem }) })}\n`);
  else {
    const width = (texts: readonly string[]): number => Math.max(...texts.map((text) => text.length));
    const nameWidth = width(settings.map(({ name }) => name));
    const valueWidth = Math.min(width(settings.map(({ value }) => value)), 48);
    const lines = settings.map(
      ({ name, value, from }) => `${name.padEnd(nameWidth)}  ${value.padEnd(valueWidth)}  ${from}\n`,
    );
    output.out(lines.join(""));
    output.error(warnings.map((warning) => `warning: ${warning}\n`).join(""));
  }
  if (problem === undefined) return 0;
  output.error(`keelson: ${problem}\n`);
  return 2;
}

interface Problems {
  /** The first one that would make a start fail. */
  readonly problem?: string | undefined;
  readonly warnings: readonly string[];
}

export function startProblemsOf(options: ServerOptions, environment: Environment): Problems {
  const { problem, warnings } = checkFiles(options, environment);
  // A member with data ignores the flags for a first start, so errors in them do not matter.
  return { problem: (hasData(options) ? undefined : options.bootstrapProblem) ?? problem, warnings };
}

/** Checks the files that the settings refer to. */
function checkFiles(options: ServerOptions, environment: Environment): Problems {
  const { adminTokenFile, settingOrigins } = options;
  const shownAs = (name: FlagName): string => settingOrigins[name] ?? `--${name}`;
  const logProblem = logDirectoryProblem(options);
  if (logProblem !== undefined) return { problem: logProblem, warnings: [] };
  const warnings: string[] = [];
  const warn = (warning: string): void => void warnings.push(warning);
  try {
    const token = adminTokenFile && readTokenFile(adminTokenFile, shownAs("admin-token-file"), warn);
    if (token && (token.startsWith("#") || isDeletedMount(adminTokenFile)))
      warn(`the admin token is disabled: ${adminTokenFile} is commented out, or its source was deleted`);
    const downgrade = downgradeProblem(options);
    if (downgrade !== undefined) throw new Error(downgrade);
    const { secretFile, isSecure = false } = options.managed ?? {};
    const secrets = secretFile ? readSecretFile(secretFile, isSecure, warn).cas : undefined;
    const setup = openApplyFile(options, environment, { warn });
    warnings.push(...applyFileWarnings(setup ?? {}), ...backupEncryptionWarnings(options, setup));
    if (options.jwt !== undefined) void new Jwt(readJwtOptions(options.jwt));
    // A command is not run, and a KMS is not called.
    for (const source of [options.encryption.key, options.encryption.oldKey]) {
      if (source?.kind !== "file") continue;
      const key = readMasterKeyFile(source.value, source.flag);
      if (source === options.encryption.key) refuseSecretAsKey(secrets ?? [], key.id, key.source);
    }
    for (const problem of standbyFileProblems(options))
      warn(
        `${problem}. A standby cannot connect to its source until this is fixed; after a promotion, remove the --standby-* flags`,
      );
    warnings.push(...standbyPasswordWarnings(options));
    return { warnings: [...warnings, ...standbyValidityWarnings(options), ...certificateWarnings(options)] };
  } catch (error) {
    return { problem: (error as Error).message, warnings: [] };
  }
}

/** Throws for a new cluster. Otherwise only warns, because an existing cluster may already have recipients. */
function backupEncryptionWarnings(options: ServerOptions, setup: Setup | undefined): string[] {
  const problem = foundingProblem(options, setup?.backup);
  if (problem === undefined) return [];
  const { joinEndpoints, initialClusterState, restoreFrom, managed } = options;
  const mayJoin =
    joinEndpoints.length > 0 || initialClusterState === "existing" || (managed?.clusterSize ?? 1) > 1;
  if (!mayJoin && restoreFrom === undefined && !hasData(options)) throw new Error(problem);
  return [`unless the cluster already has backup recipients, ${problem}`];
}

/** These do not prevent a start. Each credential is read separately, so that one problem does not hide another. */
export function standbyFileProblems({ standby }: ServerOptions): string[] {
  if (standby === undefined) return [];
  const { caFile, certFile, keyFile } = standby.tls;
  const checks = [
    () => withContext("--standby-cacert", () => readClientTls({ caFile })),
    () => withContext("--standby-cert and --standby-key", () => readClientTls({ certFile, keyFile })),
    () => {
      if (readStandbyLogin(standby)?.password === "") throw new Error("--standby-password-file: is empty");
    },
  ];
  return checks.flatMap((check) => {
    try {
      check();
      return [];
    } catch (error) {
      return messageOf(error);
    }
  });
}

/** An unreadable file is reported separately. */
function standbyPasswordWarnings({ standby }: ServerOptions): string[] {
  const login = standby && attempt(() => readStandbyLogin(standby));
  const warning = login && passwordWarningOf(login.password, login.name);
  return warning === undefined ? [] : [`--standby-password-file: ${warning}`];
}

/** Warns of --standby-* certificates that are expired or not valid yet. Unreadable files are reported separately. */
function standbyValidityWarnings({ standby }: ServerOptions): string[] {
  const { caFile, certFile } = standby?.tls ?? {};
  const [cas, chain] = [caFile, certFile].map((file) =>
    file === undefined ? undefined : attempt(() => readCertificates(file)),
  );
  const warnings: string[] = [];
  // A CA bundle needs only one valid certificate, whereas all certificates of a chain must be valid.
  if (cas !== undefined)
    warnings.push(
      ...expiryWarnings(`--standby-cacert: ${caFile}`, Math.max(...cas.map((ca) => ca.notAfterMs))),
    );
  if (chain !== undefined) {
    const name = `--standby-cert: ${certFile}`;
    warnings.push(...expiryWarnings(name, Math.min(...chain.map(({ notAfterMs }) => notAfterMs))));
    if (chain[0]!.notBeforeMs > Date.now()) warnings.push(`${name} is not valid yet; check the clock`);
  }
  return warnings;
}

function expiryWarnings(name: string, expiresAtMs: number): string[] {
  return expiresAtMs < Date.now()
    ? [`${name} expired at ${new Date(expiresAtMs).toISOString()}; renew it`]
    : [];
}

/** Throws if a certificate, key, CA or CRL file cannot be used, or if managed peers are not authenticated. */
function certificateWarnings(options: ServerOptions): string[] {
  const [client, peer] = (["client", "peer"] as const).map((kind) => {
    const tls = options[`${kind}Tls`];
    // Self-signed certificates are not checked, because the server generates them when it starts.
    return tls === undefined || tls.selfSigned !== undefined
      ? undefined
      : new TlsFiles(tls, silentLogger, kind);
  });
  const shared = sharedCaWarning(client, peer);
  const problem = peerAuthenticationProblem(options, shared !== undefined);
  if (problem !== undefined) throw new Error(problem);
  return [
    ...[client, peer].flatMap((files) =>
      files === undefined ? [] : [...files.current().warnings, ...validityWarnings(files, options)],
    ),
    ...(shared === undefined || options.managed?.secretFile !== undefined
      ? []
      : [`${shared.risk} ${shared.fix}`]),
  ];
}

/** Finds certificates that are not valid now, or not for the member's advertised addresses. */
function validityWarnings(files: TlsFiles, options: ServerOptions): string[] {
  const warnings = files.current().expiries.flatMap(({ file, atMs }) => expiryWarnings(file, atMs));
  const { certFile } = files.settings;
  if (certFile === undefined) return warnings;
  const leaf = readCertificates(certFile)[0]!;
  if (leaf.notBeforeMs > Date.now()) warnings.push(`${certFile} is not valid yet; check the clock`);
  const [flag, urls] =
    files.kind === "peer"
      ? ["initial-advertise-peer-urls", options.initialAdvertisePeerUrls]
      : ["advertise-client-urls", options.advertiseClientUrls];
  // Without the flag, a managed member finds its addresses when it starts.
  if (options.managed !== undefined && options.settingOrigins[flag] === undefined) return warnings;
  for (const url of urls.filter((one) => one.startsWith("https:"))) {
    const problem = hostProblem(leaf, URL.parse(url)?.hostname.replace(/^\[|\]$/g, "") ?? "");
    if (problem !== undefined)
      warnings.push(`${certFile} is not valid for ${url} (${problem}); reissue it, or correct --${flag}`);
  }
  return warnings;
}

function hasData({ dataDirectory, walDirectory }: ServerOptions): boolean {
  const directories = {
    dataDirectory,
    ...(walDirectory === undefined ? {} : { logDirectory: walDirectory }),
  };
  // A directory that cannot be read has no data that this member could use.
  return attempt(() => hasMember(directories, systemDisk())) ?? false;
}
