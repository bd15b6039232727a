/** Reads the files that the settings name, as the next start would. A Worker does this, because they may hang. */
import { readFileSync, statSync } from "node:fs";
import { readRecipientsFile } from "../../base/crypto/age/keys";
import { messageOf } from "../../base/errors";
import { mountSourceOf } from "../../base/files/file-mount";
import { fingerprintOf, isBesideData } from "../../base/files/outside-files";
import { readSmallFile } from "../../base/files/secret-file";
import { silentLogger } from "../../base/log";
import { serveJobs } from "../../base/worker-thread";
import { logDirectoryProblem } from "../../config/log-directories";
import { parseCommandLine } from "../../config/parse";
import { Jwt, readJwtOptions } from "../../service/auth/jwt";
import { unknownPassword } from "../../service/setup/setup";
import { openApplyFile } from "../../service/setup/setup-file";
import { readMasterKeyFile } from "../../storage/encryption/master-key";
import { tokenOf } from "../../transport/http/access/admin-access";
import { readSecretFile } from "../../transport/peer/cluster-secret";
import { TlsFiles } from "../../transport/tls/tls-files";
import { type FileKind, fileKinds, filesOf, type Findings, isPipe, type ReadJob } from "./named-files";

/** Files that belong together, such as a certificate and its key, are not replaced at the same instant. */
const settleMs = 300;
/** Read errors that do not mean that the file has changed. They leave the admin token valid. */
const temporaryErrors: ReadonlySet<unknown> = new Set(["EMFILE", "ENFILE", "ENOMEM", "EIO", "ESTALE"]);

class PipeError extends Error {}

function readAll({ options: running, environment, pipes, mounts, only }: ReadJob): Findings {
  const found: Findings = { fingerprints: new Map(), problems: new Map(), masterKeyIds: new Map() };
  let options = running;
  const note = (path: string): void => {
    if (pipes.includes(path)) throw new PipeError();
    found.isOutside ||= !isBesideData(path, running.dataDirectory);
    if (!found.fingerprints.has(path)) found.fingerprints.set(path, fingerprintOf([path]));
    if (isPipe(path)) throw new PipeError();
  };
  // A bind-mounted file stays readable after it is deleted or moved on the host.
  const isStale = (path: string): boolean =>
    statSync(path).nlink === 0 || (Boolean(mounts.get(path)) && mounts.get(path) !== mountSourceOf(path));
  const read = (kind: FileKind, use: (path: string) => unknown): void => {
    const paths = (only ?? kind) === kind ? filesOf(options)[kind] : [];
    try {
      paths.forEach(note);
      if (paths.length > 0) use(paths[0]!);
      if (fileKinds[kind].warnsIfStale && paths.some(isStale)) found.deleted = kind;
    } catch (error) {
      found.isTemporary = temporaryErrors.has((error as NodeJS.ErrnoException).code);
      if (!(error instanceof PipeError)) found.problems.set(kind, messageOf(error));
    }
  };
  read("config", (path) => {
    // Parsing reads some of the other files.
    if (pipes.length > 0) return void readFileSync(path);
    const parsed = parseCommandLine(running.configFile!.argv, environment);
    if (parsed.kind === "refused") throw new Error(parsed.reason);
    if (parsed.kind === "server") options = parsed.options;
  });
  read("log", () => {
    const logProblem = logDirectoryProblem(options);
    if (logProblem !== undefined) throw new Error(logProblem);
  });
  const { key, oldKey } = (found.keySources = options.encryption);
  for (const [kind, source] of [
    ["masterKey", key],
    ["oldMasterKey", oldKey],
  ] as const) {
    read(kind, (path) => found.masterKeyIds.set(kind, readMasterKeyFile(path, source!.flag).id));
    if (source !== undefined && !found.masterKeyIds.has(kind) && !found.problems.has(kind))
      found.hasUnreadKey = true;
  }
  read("clusterSecret", (path) => {
    const { proofs } = readSecretFile(path, options.managed!.isSecure);
    found.secretIds = proofs.map((secret) => secret.prove("dialer", new Uint8Array(0)).toHex());
  });
  read("clientTls", () => new TlsFiles(options.clientTls!, silentLogger, "client"));
  read("peerTls", () => {
    const { expiries, isTrustSuspect } = new TlsFiles(options.peerTls!, silentLogger, "peer").current();
    found.peerCertificate = { expiries, isTrusted: !isTrustSuspect };
  });
  read("adminToken", (path) => {
    found.adminToken = tokenOf(readSmallFile(path));
    found.tokenMount = mountSourceOf(path);
  });
  read("signingKey", () => (found.jwt = new Jwt(readJwtOptions(options.jwt!)).options));
  read("backupRecipients", readRecipientsFile);
  const variables = new Proxy(environment, {
    get: (target, name: string) => target[name] ?? unknownPassword,
    getOwnPropertyDescriptor: () => ({ configurable: true }),
  });
  read("setup", () => (found.setup = openApplyFile(options, variables, { beforeRead: note })));
  return found;
}

serveJobs<ReadJob>((job) => {
  const found = readAll(job);
  if ([...found.problems.keys()].every((kind) => job.failing.includes(kind))) return found;
  Bun.sleepSync(settleMs);
  return readAll(job);
});
