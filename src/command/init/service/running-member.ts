/** The member that runs on this machine, as the service or from a terminal. */
import { readFileSync, readlinkSync } from "node:fs";
import { createServer } from "node:net";
import { standbyTokenFileOf } from "../../../config/standby-settings";
import { attempt } from "../../../base/attempt";
import { readRandomSecrets } from "../../../base/crypto/random-secrets";
import { connectionProblem } from "../../../client/connection-problem";
import { fetchMember } from "../../../client/direct-fetch";
import type { ClientOptions } from "../../../client/grpc-client";
import { parseCommandLine } from "../../../config/parse";
import type { Endpoint, ServerOptions } from "../../../config/server-options";
import { readSecretFile } from "../../../transport/peer/cluster-secret";
import { askCause } from "../../../transport/peer/sealed-cause";
import { endpointOf, tlsToItself } from "../../health";
import { Remote } from "../../inspect/remote";
import { askSafeToStop } from "../../inspect/safe-to-stop";
import { readServerProcess } from "../../running-server";
import { readTokenFile } from "../../token-file";
import type { Variables } from "./environment-file";
import { givenBy, optionsOf, without } from "./settings";
import { unitProperty } from "./system";

const timeoutMs = 10_000;
/** The member of the previous machine may have restarted a moment ago. */
const stopCheckAttempts = 4;

export interface RunningMember extends ReturnType<typeof givenBy> {
  readonly pid: number;
  readonly workingDirectory: string;
  readonly environment: Variables;
  readonly options: ServerOptions;
}

/** `next` stands in for settings that are no longer valid, as after a directory of certificates was moved. */
export function readMember(pid: number, next?: Variables): RunningMember {
  const { argv, environment } = readServerProcess(`/proc/${pid}`);
  const [own, workingDirectory] = [process.cwd(), readlinkSync(`/proc/${pid}/cwd`)];
  // Its configuration file may have a relative path.
  process.chdir(workingDirectory);
  try {
    const given = givenBy(argv, environment);
    const isValid = parseCommandLine([], given.variables).kind === "server";
    const replaced = isValid
      ? {}
      : without(next ?? {}, (name) => /_(?:NAME|(?:DATA|WAL)_DIR|URLS|SECRET_FILE)$/.test(name));
    return {
      ...given,
      pid,
      workingDirectory,
      environment,
      options: optionsOf({ ...given.variables, ...replaced }),
    };
  } finally {
    process.chdir(own);
  }
}

/** Undefined unless the service runs. */
export function readService(next: Variables): RunningMember | undefined {
  const pid = Number(unitProperty("MainPID"));
  try {
    // systemd sets the id before the process has become Keelson.
    return pid > 0 && !readlinkSync(`/proc/${pid}/exe`).includes("/systemd/")
      ? readMember(pid, next)
      : undefined;
  } catch (error) {
    if (unitProperty("SubState") === "running") throw error;
    // The process of a service that fails to start may have exited meanwhile.
    return undefined;
  }
}

/** For a cluster with authentication, but without `--secure`. */
export type Credentials = Pick<ClientOptions, "login" | "token">;

function remoteOf(options: ServerOptions, credentials: Credentials): Remote {
  const { managed, standby, dataDirectory } = options;
  const adminTokenFile = options.adminTokenFile ?? (standby && standbyTokenFileOf(dataDirectory));
  const secrets =
    managed?.isSecure === true ? { secrets: readRandomSecrets(managed.secretFile!) } : undefined;
  const token = adminTokenFile && attempt(() => readTokenFile(adminTokenFile, "--admin-token-file"));
  const connection = {
    endpoints: [endpointOf({ ...options, listenMetricsEndpoints: [] })],
    tls: { ...tlsToItself(options), ...secrets },
    token: token && !token.startsWith("#") ? () => token : undefined,
  };
  return new Remote(
    { ...connection, ...((credentials.login ?? credentials.token) && credentials) },
    timeoutMs,
    false,
  );
}

export type StopCheck =
  { readonly kind: "safe" | "out of service" } | { readonly kind: "refused"; readonly reason: string };

/**
 * Whether the cluster would tolerate a restart of the member. A member that stays cut off from its cluster cannot find
 * that out. But no quorum includes it either, and new settings are often the remedy.
 */
export async function checkStop(
  { options }: Pick<RunningMember, "options">,
  credentials: Credentials,
): Promise<StopCheck> {
  let isAlwaysUnknown = true;
  for (let attempts = 1; ; attempts++) {
    const { answer, message } = await askSafeToStop(remoteOf(options, credentials), options.name);
    if (answer === "safe") return { kind: "safe" };
    isAlwaysUnknown &&= answer === "unknown";
    if (attempts === stopCheckAttempts) {
      const isCutOff = isAlwaysUnknown && (await reportsNotInSync(options));
      return isCutOff ? { kind: "out of service" } : { kind: "refused", reason: message };
    }
    await Bun.sleep(1_000);
  }
}

function askInSync(options: ServerOptions): ReturnType<typeof fetchMember> {
  const signal = AbortSignal.timeout(timeoutMs);
  return fetchMember(endpointOf(options), "/readyz/in_sync", { signal }, tlsToItself(options));
}

/** The check waits through an election. Any other error, as from a release without this check, proves nothing. */
function reportsNotInSync(options: ServerOptions): Promise<boolean> {
  return askInSync(options).then(
    ({ status }) => status === 503,
    () => false,
  );
}

export interface Readiness {
  /** A member is blocked if it waits for something on its own machine. */
  readonly state: "in sync" | "waiting" | "blocked" | "unreachable";
  readonly reason: string;
}

export async function readinessOf(options: ServerOptions): Promise<Readiness> {
  const endpoint = endpointOf(options);
  try {
    const answer = await askInSync(options);
    const reason = (await answer.text()).replaceAll(/^\[-\]\w+ failed: |^\[\+\].*/gm, "").trim();
    if (answer.ok) return { state: "in sync", reason: "" };
    const secretFile = options.managed?.secretFile;
    const secrets = secretFile === undefined ? [] : readSecretFile(secretFile, false).keys;
    const client = new Remote({ endpoints: [endpoint], tls: tlsToItself(options) }, timeoutMs, true);
    const state = /^(?:configuration|disk|master-key):/.test(reason) ? "blocked" : "waiting";
    return { state, reason: (await askCause(client.clientOf(endpoint), secrets)) ?? reason };
  } catch (error) {
    return { state: "unreachable", reason: connectionProblem(error, endpoint) };
  }
}

export const listenersOf = (options: ServerOptions): Endpoint[] => [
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
