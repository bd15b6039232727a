/** `keelson health`: asks members whether they are healthy. Meant for health checks of containers. */
import { readRandomSecrets } from "../base/crypto/random-secrets";
import { isSecure } from "../client/connect";
import { connectionProblem } from "../client/connection-problem";
import { fetchMember } from "../client/direct-fetch";
import type { ClientTls } from "../client/tls";
import { hasOnlySecret, parseClientEndpoints } from "../config/client-endpoints";
import { ClientTlsSettings } from "../config/client-tls";
import { BadUsage, inPlace, type Setting } from "../config/bad-usage";
import type { Environment } from "../config/parse";
import { shownArgument } from "../config/secret-settings";
import { clientTlsFlags, endpointDefault, variableOf } from "./connection-flags";
import { type CallWith, type Command, command } from "./framework/command-line";
import { flag, textAs } from "./framework/flag";
import { printLines } from "./framework/output";
import { writeOutFlag } from "./framework/report";
import { isLoopback, isUnspecified, type ServerOptions } from "../config/server-options";
import { withoutPasswords } from "../config/passwords";
import { findRunningServer, type RunningServer } from "./running-server";

const timeoutMs = 3000;

const healthFlags = {
  endpoints: flag(textAs("list"), "comma-separated endpoints to check, such as db-1:2379"),
  ...clientTlsFlags,
  "write-out": writeOutFlag,
};

type FindServer = () => RunningServer | undefined;

interface Health {
  readonly endpoint: string;
  readonly health: boolean;
  readonly reason: string;
}

export function healthCommand(findServer: FindServer = findRunningServer): Command {
  return command({
    conventions: { syntax: "go" },
    usage: "[url | server flags]",
    details:
      "Without a URL, checks the member on this machine. The address and certificates are taken from the member's flags, " +
      "environment variables and configuration file. Outside a member's container, KEELSON_ENDPOINTS and ETCDCTL_ENDPOINTS take precedence. " +
      "The exit code is 0 if all endpoints are healthy, 1 if any is unhealthy, and 2 for invalid usage.",
    examples: ["%", "% --endpoints db-1,db-2 -w json"],
    flags: healthFlags,
    async run(call) {
      const { endpoints, tls } = await membersToAsk(call, findServer);
      const answers = await Promise.all(endpoints.map((endpoint) => askHealth(endpoint, tls)));
      printLines(
        call.flags.writeOut === "json"
          ? [JSON.stringify(answers)]
          : answers.map(({ endpoint, health, reason }) =>
              health ? `${endpoint} is healthy` : `${endpoint} is not healthy: ${reason}`,
            ),
      );
      return answers.every(({ health }) => health) ? 0 : 1;
    },
  });
}

/** The endpoints on the command line, if any. Throws if there are also flags of the server. */
function givenEndpoints({
  flags,
  arguments: words,
  line,
}: CallWith<typeof healthFlags>): Setting | undefined {
  const url = words[0]?.startsWith("-") === false ? words[0] : undefined;
  const text = flags.endpoints ?? url;
  if (text === undefined) return undefined;
  // --endpoints replaces a URL before it. A URL after it is an error.
  const flagAt = line.words.findIndex((word) => /^--?endpoints\b/.test(word));
  const hasUrl = url !== undefined && (flagAt < 0 || line.words.indexOf(url) < flagAt);
  const extra = words[hasUrl ? 1 : 0];
  if (extra !== undefined)
    throw new BadUsage(`"${shownArgument(extra).replace(/=.*/s, "")}" cannot be combined with a URL`);
  return { text, shownAs: flagAt < 0 ? "url" : "--endpoints" };
}

async function membersToAsk(
  call: CallWith<typeof healthFlags>,
  findServer: FindServer,
): Promise<{ readonly endpoints: readonly string[]; readonly tls: ClientTls }> {
  const { flags, arguments: serverFlags, environment, say } = call;
  const settings = new ClientTlsSettings(flags, environment);
  // If a member runs on this machine, check it and ignore the endpoints variable. In a container, that variable may
  // list all members.
  const isOwn = () => serverFlags.length > 0 || findServer() !== undefined;
  const variable = variableOf("endpoints", environment);
  const fallback =
    variable ??
    (flags.certsDir || flags.clusterSecretFile || hasOnlySecret(environment)
      ? { text: endpointDefault, shownAs: "--endpoints" }
      : undefined);
  const named = givenEndpoints(call) ?? (fallback === undefined || isOwn() ? undefined : fallback);
  if (named !== undefined) {
    const endpoints = inPlace(named.shownAs, () => parseClientEndpoints(named.text, settings.prefersTls));
    return { endpoints, tls: settings.for(endpoints, say) };
  }
  // Among flags of the server, these are the server's too.
  const shared = Object.entries({
    "certs-dir": flags.certsDir,
    "cluster-secret-file": flags.clusterSecretFile,
  }).flatMap(([name, value]) => (serverFlags.length > 0 && value ? `--${name}=${value}` : []));
  const options = await ownOptions([...serverFlags, ...shared], environment, findServer);
  const endpoints = [endpointOf(options)];
  const files = new ClientTlsSettings({ ...flags, clusterSecretFile: "" }, environment);
  return { endpoints, tls: files.namesFiles ? files.for(endpoints, say) : tlsToItself(options) };
}

/**
 * Returns the server options of the member to check. If `flags` is empty and a server runs on this machine, uses that
 * server's command line. Otherwise parses `flags` and `environment`.
 */
async function ownOptions(
  flags: readonly string[],
  environment: Environment,
  findServer: FindServer,
): Promise<ServerOptions> {
  const { parseCommandLine } = await import("../config/parse");
  const running = flags.length > 0 ? undefined : findServer();
  const itsCommand = running && parseCommandLine(running.argv, running.environment);
  if (itsCommand?.kind === "server") return itsCommand.options;
  const parsed = parseCommandLine(["server", ...flags], environment);
  if (parsed.kind === "server") return parsed.options;
  if (parsed.kind === "refused") throw new BadUsage(parsed.reason);
  throw new BadUsage("only server flags, --endpoints and --write-out are accepted");
}

/**
 * TLS settings for checking the local member. The member's own certificate serves as the client certificate. The server
 * certificate is not verified: it may not cover the local address, and nothing secret is sent.
 */
export function tlsToItself({ clientTls, managed }: ServerOptions): ClientTls {
  if (clientTls === undefined) return {};
  if (managed?.isSecure === true) {
    const secrets = clientTls.needsClientCertificate ? readRandomSecrets(managed.secretFile!) : undefined;
    return { ...(secrets && { secrets }), insecureSkipVerify: true };
  }
  const { certFile, keyFile } = clientTls.outgoing ?? clientTls;
  return { certFile, keyFile, insecureSkipVerify: true };
}

/** The URL at which the local member serves /health. A listener without TLS is preferred. */
export function endpointOf(options: ServerOptions): string {
  const { listenClientEndpoints, listenClientHttpEndpoints, listenMetricsEndpoints } = options;
  const forClients = listenClientHttpEndpoints.length > 0 ? listenClientHttpEndpoints : listenClientEndpoints;
  const [first, ...others] =
    [forClients, listenMetricsEndpoints]
      .map((endpoints) => endpoints.filter(({ url }) => !isSecure(url)))
      .find(({ length }) => length > 0) ?? forClients;
  const endpoint = [first!, ...others].find(isLoopback) ?? first!;
  if (endpoint.port === 0) {
    throw new BadUsage(`${endpoint.url} uses a dynamically assigned port; specify the URL to check`);
  }
  if (!isUnspecified(endpoint)) return endpoint.url;
  return `${endpoint.scheme}://${endpoint.host === "0.0.0.0" ? "127.0.0.1" : "[::1]"}:${endpoint.port}`;
}

async function askHealth(server: string, tls: ClientTls): Promise<Health> {
  const endpoint = withoutPasswords(server);
  const sick = (reason: string): Health => ({ endpoint, health: false, reason });
  try {
    const answer = await fetchMember(server, "/health", { signal: AbortSignal.timeout(timeoutMs) }, tls);
    const body: unknown = await answer.json();
    const { health, reason } = body as { health?: unknown; reason?: unknown };
    if (answer.ok && health === "true") return { endpoint, health: true, reason: "" };
    return sick(typeof reason === "string" && reason !== "" ? reason : `HTTP status ${answer.status}`);
  } catch (error) {
    return sick(connectionProblem(error, server));
  }
}
