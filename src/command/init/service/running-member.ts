/** The member that runs on this machine, as the service or from a terminal. */
import { existsSync, readdirSync, readFileSync, readlinkSync } from "node:fs";
import { createServer } from "node:net";
import { join, resolve } from "node:path";
import { readRandomSecrets } from "../../../base/crypto/random-secrets";
import { connectionProblem } from "../../../client/connection-problem";
import { fetchMember } from "../../../client/direct-fetch";
import type { ClientOptions } from "../../../client/grpc-client";
import type { ServerOptions } from "../../../config/server-options";
import { isLocked, lockFileName } from "../../../storage/lock";
import { readSecretFile } from "../../../transport/peer/cluster-secret";
import { askCause } from "../../../transport/peer/sealed-cause";
import { endpointOf, tlsToItself } from "../../health";
import { Remote } from "../../inspect/remote";
import { askSafeToStop } from "../../inspect/safe-to-stop";
import { isSameFile, readServerProcess } from "../../running-server";
import { readTokenFile } from "../../token-file";
import type { Variables } from "./environment-file";
import { optionsOf, variablesOf } from "./settings";

const timeoutMs = 10_000;
/** The member of the previous machine may have restarted a moment ago. */
const stopCheckAttempts = 4;

export interface RunningMember {
  readonly pid: number;
  readonly workingDirectory: string;
  readonly environment: Variables;
  /** Its settings, wherever they came from. */
  readonly variables: Variables;
  readonly options: ServerOptions;
}

export function readMember(pid: number): RunningMember {
  const { argv, environment } = readServerProcess(`/proc/${pid}`);
  const [own, workingDirectory] = [process.cwd(), readlinkSync(`/proc/${pid}/cwd`)];
  // Its configuration file may have a relative path.
  process.chdir(workingDirectory);
  try {
    const variables = variablesOf(argv, environment);
    return { pid, workingDirectory, environment, variables, options: optionsOf(variables) };
  } finally {
    process.chdir(own);
  }
}

/** The member that uses this data directory, if any. Throws if this command must not stop it. */
export function memberIn(directory: string): RunningMember | undefined {
  if (!isLocked(directory)) return undefined;
  const lock = join(directory, lockFileName);
  const pid = Number.parseInt(readFileSync(lock, "utf8"), 10);
  // The id of a process in a container belongs to an unrelated process here.
  const descriptors = `/proc/${pid}/fd`;
  if (
    !existsSync(descriptors) ||
    !readdirSync(descriptors).some((fd) => isSameFile(join(descriptors, fd), lock))
  )
    throw new Error(`${resolve(directory)} is in use by an unknown process; stop it first`);
  if (/\/bun(?:\.exe)?$/.test(readlinkSync(`/proc/${pid}/exe`)))
    throw new Error(
      `process ${pid} runs Keelson from its sources; stop it first, and pass its flags after "--"`,
    );
  const member = readMember(pid);
  if (member.environment["SYSTEMD_EXEC_PID"] === String(pid))
    throw new Error(
      `process ${pid} belongs to another unit, which would restart it; stop and disable that unit first`,
    );
  return member;
}

/** For a cluster with authentication, but without `--secure`. */
export type Credentials = Pick<ClientOptions, "login" | "token">;

function remoteOf(options: ServerOptions, credentials: Credentials): Remote {
  const { managed, adminTokenFile } = options;
  const secrets =
    managed?.isSecure === true ? { secrets: readRandomSecrets(managed.secretFile!) } : undefined;
  const connection = {
    endpoints: [endpointOf({ ...options, listenMetricsEndpoints: [] })],
    tls: { ...tlsToItself(options), ...secrets },
    token:
      adminTokenFile === undefined ? undefined : () => readTokenFile(adminTokenFile, "--admin-token-file"),
  };
  return new Remote(
    { ...connection, ...((credentials.login ?? credentials.token) && credentials) },
    timeoutMs,
    false,
  );
}

/** Why the cluster might not tolerate a restart of the member. Undefined if it would. */
export async function stopProblemOf(
  { options }: RunningMember,
  credentials: Credentials,
): Promise<string | undefined> {
  for (let attempt = 1; ; attempt++) {
    const { safe, message } = await askSafeToStop(remoteOf(options, credentials), options.name);
    if (safe) return undefined;
    if (attempt === stopCheckAttempts) return message;
    await Bun.sleep(1_000);
  }
}

/** The destinations of the cluster's backup schedule. Undefined if the member does not return it. */
export async function backupDestinationsOf(
  { options }: RunningMember,
  credentials: Credentials,
): Promise<readonly string[] | undefined> {
  const remote = remoteOf(options, credentials);
  const asked = remote
    .clientOf(remote.options.endpoints[0]!)
    .request<{ to: string[] }>("GET", "/backups/schedule");
  const response = await asked.catch(() => undefined);
  return response?.status === 404 ? [] : response?.body?.to;
}

export interface Readiness {
  readonly state: "in sync" | "waiting" | "unreachable";
  readonly reason: string;
}

export async function readinessOf(options: ServerOptions): Promise<Readiness> {
  const endpoint = endpointOf(options);
  try {
    const signal = AbortSignal.timeout(timeoutMs);
    const answer = await fetchMember(endpoint, "/readyz/in_sync", { signal }, tlsToItself(options));
    const reason = (await answer.text()).replaceAll(/^\[-\]\w+ failed: |^\[\+\].*/gm, "").trim();
    if (answer.ok) return { state: "in sync", reason: "" };
    const secretFile = options.managed?.secretFile;
    const secrets = secretFile === undefined ? [] : readSecretFile(secretFile, false).keys;
    const client = new Remote({ endpoints: [endpoint], tls: tlsToItself(options) }, timeoutMs, true);
    return { state: "waiting", reason: (await askCause(client.clientOf(endpoint), secrets)) ?? reason };
  } catch (error) {
    return { state: "unreachable", reason: connectionProblem(error, endpoint) };
  }
}

const listenersOf = (options: ServerOptions) => [
  ...options.listenClientEndpoints,
  ...options.listenClientHttpEndpoints,
  ...options.listenPeerEndpoints,
  ...options.listenMetricsEndpoints,
];

/** Throws unless the service could listen once `running` has stopped. */
export async function requireFreePorts(
  options: ServerOptions,
  running: RunningMember | undefined,
): Promise<void> {
  const released = new Set(running && listenersOf(running.options).map(({ port }) => port));
  for (const { host, port, url } of listenersOf(options)) {
    if (!port) continue;
    if (port < Number(readFileSync("/proc/sys/net/ipv4/ip_unprivileged_port_start", "utf8")))
      throw new Error(`cannot listen on ${url}: the service cannot use a privileged port`);
    const code = await new Promise<string | undefined>((done) => {
      const server = createServer().once("error", (error: NodeJS.ErrnoException) => done(error.code));
      server.listen(port, host, () => server.close(() => done(undefined)));
    });
    if (code === undefined || (code === "EADDRINUSE" && released.has(port))) continue;
    const hint =
      "; if a member is running here, run this command in its working directory, or pass its --data-dir";
    throw new Error(`cannot listen on ${url} (${code})${code === "EADDRINUSE" && !running ? hint : ""}`);
  }
}
