/** `keelson health`: asks members whether they are healthy. Meant for health checks of containers. */
import { isSecure } from "../client/connect";
import { connectionProblem } from "../client/connection-problem";
import { fetchMember } from "../client/direct-fetch";
import type { ClientTls } from "../client/tls";
import { parseClientEndpoints } from "../config/client-endpoints";
import { type ClientTlsFlags, ClientTlsSettings } from "../config/client-tls";
import { clientTlsFlags } from "./connection-flags";
import { variableOf } from "./connection-flags";
import { boolean } from "../config/flag-types";
import { isLoopback, isUnspecified } from "../config/server-options";
import type { ServerOptions } from "../config/server-options";
import { type Environment, parseCommandLine } from "./parse";
import { withoutPasswords } from "../config/passwords";
import { findRunningServer, type RunningServer } from "./running-server";
import { BadUsage, inPlace, type Setting } from "../config/settings";

const timeoutMs = 3000;

const help = `Usage: keelson health [url]
       keelson health [--endpoints list] [flags of the server]

Asks members whether they are healthy. The exit code is 0 when all are, 1 when one is not, 2 for bad input.

Without a URL it is the member that runs on this machine: its own flags, variables and configuration file say
where it serves, and which certificate it accepts. Outside a member's container, KEELSON_ENDPOINTS and
ETCDCTL_ENDPOINTS count first.

  --endpoints <list>
      the members to ask, separated by commas, such as 10.0.0.1:2379
${clientTlsFlags.map(([flags, description]) => `  ${flags}\n      ${description}\n`).join("")}  -w, --write-out <text|json>
      json prints one object for each member, in a list
  --help
      print this help

Examples:
  keelson health
  keelson health --endpoints 10.0.0.1,10.0.0.2 -w json
`;

export interface HealthIo {
  print(text: string): void;
  refuse(line: string): void;
  findRunningServer(): RunningServer | undefined;
}

const processIo: HealthIo = {
  print: (text) => void process.stdout.write(text),
  refuse: (line) => void process.stderr.write(`keelson health: ${line}\n`),
  findRunningServer: () => findRunningServer(),
};

interface Health {
  readonly endpoint: string;
  readonly health: boolean;
  readonly reason: string;
}

/** Runs the command. Returns the exit code. */
export async function runHealth(
  argv: readonly string[],
  environment: Environment,
  io: HealthIo = processIo,
): Promise<number> {
  let endpoints: readonly string[];
  let json: boolean;
  let tls: ClientTls;
  try {
    const asked = readHealthArguments(argv);
    if (asked === "help") {
      io.print(help);
      return 0;
    }
    json = asked.json;
    const settings = new ClientTlsSettings(asked.tls, environment);
    // If a member runs on this machine, check it and ignore the endpoints variable. In a container, that variable may
    // list all members.
    const isOwn = () => asked.serverFlags.length > 0 || io.findRunningServer() !== undefined;
    const variable = variableOf("endpoints", environment);
    const named = asked.endpoints ?? (variable === undefined || isOwn() ? undefined : variable);
    if (named === undefined) {
      const options = ownOptions(asked.serverFlags, environment, io);
      endpoints = [endpointOf(options)];
      tls = settings.prefersTls ? settings.for(endpoints, io.refuse) : tlsToItself(options);
    } else {
      endpoints = inPlace(named.shownAs, () => parseClientEndpoints(named.text, settings.prefersTls));
      tls = settings.for(endpoints, io.refuse);
    }
  } catch (error) {
    if (!(error instanceof BadUsage)) throw error;
    io.refuse(error.message);
    return 2;
  }
  const answers = await Promise.all(endpoints.map((endpoint) => askHealth(endpoint, tls)));
  if (json) io.print(`${JSON.stringify(answers)}\n`);
  else {
    for (const { endpoint, health, reason } of answers)
      io.print(health ? `${endpoint} is healthy\n` : `${endpoint} is not healthy: ${reason}\n`);
  }
  return answers.every(({ health }) => health) ? 0 : 1;
}

interface HealthArguments {
  readonly json: boolean;
  /** The endpoints given on the command line. If undefined, the default is the member on this machine. */
  readonly endpoints: Setting | undefined;
  readonly tls: ClientTlsFlags;
  readonly serverFlags: readonly string[];
}

function readHealthArguments(argv: readonly string[]): HealthArguments | "help" {
  const serverFlags: string[] = [];
  let json = false;
  let endpoints: Setting | undefined;
  const tls: { -readonly [Name in keyof ClientTlsFlags]: ClientTlsFlags[Name] } = {};
  for (let i = 0; i < argv.length; i++) {
    const argument = argv[i]!;
    if (/^--?(?:help|h)$/.test(argument)) return "help";
    const skips = /^--?insecure-skip-tls-verify(?:=(.*))?$/s.exec(argument);
    const own = /^--?(endpoints|write-out|w|cacert|cert|key)(?:=(.*))?$/s.exec(argument);
    if (skips !== null) {
      tls.insecureSkipTlsVerify = inPlace("--insecure-skip-tls-verify", () =>
        boolean.parse(skips[1] ?? "true"),
      );
    } else if (own !== null) {
      const name = own[1]!;
      const value = own[2] ?? argv[++i];
      if (value === undefined) throw new BadUsage(`${argument} needs a value`);
      if (name === "endpoints") endpoints = { text: value, shownAs: "--endpoints" };
      else if (name === "cacert" || name === "cert" || name === "key") tls[name] = value;
      else if (value === "json" || value === "text") json = value === "json";
      else throw new BadUsage(`--write-out: "${value}" is not one of text, json`);
    } else if (endpoints === undefined && serverFlags.length === 0 && !argument.startsWith("-")) {
      endpoints = { text: argument, shownAs: "url" };
    } else serverFlags.push(argument);
  }
  if (endpoints !== undefined && serverFlags.length > 0) {
    throw new BadUsage(`"${serverFlags[0]}" is not expected beside a URL`);
  }
  return { json, endpoints, serverFlags, tls };
}

/**
 * Returns the server options of the member to check. If `flags` is empty and a server runs on this machine, uses that
 * server's command line. Otherwise parses `flags` and `environment`.
 */
function ownOptions(flags: readonly string[], environment: Environment, io: HealthIo): ServerOptions {
  const running = flags.length > 0 ? undefined : io.findRunningServer();
  const itsCommand = running && parseCommandLine(running.argv, running.environment);
  if (itsCommand?.kind === "server") return itsCommand.options;
  const command = parseCommandLine(["server", ...flags], environment);
  if (command.kind === "server") return command.options;
  if (command.kind === "refused") throw new BadUsage(command.line.replace(/^keelson: /, ""));
  throw new BadUsage("only flags of a server, --endpoints and --write-out are expected here");
}

/**
 * TLS settings for checking the local member. The member's own certificate serves as the client certificate. The server
 * certificate is not verified: it may not cover the local address, and nothing secret is sent.
 */
function tlsToItself({ clientTls }: ServerOptions): ClientTls {
  if (clientTls === undefined) return {};
  const { certFile, keyFile } = clientTls.outgoing ?? clientTls;
  return { certFile, keyFile, insecureSkipVerify: true };
}

/** The URL at which the local member serves /health. A listener without TLS is preferred. */
function endpointOf(options: ServerOptions): string {
  const { listenClientEndpoints, listenClientHttpEndpoints, listenMetricsEndpoints } = options;
  const forClients = listenClientHttpEndpoints.length > 0 ? listenClientHttpEndpoints : listenClientEndpoints;
  const [first, ...others] =
    [forClients, listenMetricsEndpoints]
      .map((endpoints) => endpoints.filter(({ url }) => !isSecure(url)))
      .find(({ length }) => length > 0) ?? forClients;
  const endpoint = [first!, ...others].find(isLoopback) ?? first!;
  if (endpoint.port === 0) {
    throw new BadUsage(`the system picked a port for ${endpoint.url}; name the URL to ask`);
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
