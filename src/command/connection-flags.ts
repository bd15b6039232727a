/** The flags and environment variables that tell `keelson` commands how to connect. They are the same as etcdctl's. */
import type { ClientOptions, Login } from "../client/grpc-client";
import { isSecure } from "../client/server-address";
import { BadUsage, inPlace, type Setting } from "../config/bad-usage";
import { parseClientEndpoints } from "../config/client-endpoints";
import { parseDurationMs } from "../base/duration";
import { boolean } from "../config/flag-types";

type Variables = Readonly<Record<string, string | undefined>>;

export const endpointDefault = "127.0.0.1:2379";

/** The TLS flags with their descriptions, as arguments for `option()` of the library `commander`. */
export const clientTlsFlags = [
  ["--cacert <file>", "authority of the server's certificate (ETCDCTL_CACERT)"],
  ["--cert <file>", "own certificate (ETCDCTL_CERT)"],
  ["--key <file>", "key of the own certificate (ETCDCTL_KEY)"],
  ["--insecure-skip-tls-verify", "accept any certificate (ETCDCTL_INSECURE_SKIP_TLS_VERIFY)"],
] as const;

/** All connection flags with their descriptions, as arguments for `option()` of the library `commander`. */
export const connectionFlags = [
  [
    "--endpoints <list>",
    `members to ask, separated by commas (KEELSON_ENDPOINTS, ETCDCTL_ENDPOINTS; default ${endpointDefault})`,
  ],
  ...clientTlsFlags,
  ["--user <name[:password]>", "user to log in as; asks for a missing password (ETCDCTL_USER)"],
  ["--password <password>", "its password; all of --user is then the name (ETCDCTL_PASSWORD)"],
  ["--dial-timeout <duration>", "time to connect to one member (default 2s)"],
] as const;

/** The values of `connectionFlags`, as the library `commander` parses them. */
export interface ConnectionFlags {
  readonly endpoints?: string | undefined;
  readonly cacert?: string | undefined;
  readonly cert?: string | undefined;
  readonly key?: string | undefined;
  readonly insecureSkipTlsVerify?: boolean | undefined;
  /** If false, endpoints without a scheme use TLS, even if no certificate file is given. */
  readonly insecureTransport?: boolean | undefined;
  readonly user?: string | undefined;
  readonly password?: string | undefined;
  readonly dialTimeout?: string | undefined;
}

/** Reads the environment variable for a flag, such as ETCDCTL_USER for --user. Undefined if it is unset or empty. */
export function variableOf(flag: string, environment: Variables): Setting | undefined {
  const shownAs =
    flag === "endpoints" && environment["KEELSON_ENDPOINTS"]
      ? "KEELSON_ENDPOINTS"
      : `ETCDCTL_${flag.toUpperCase().replaceAll("-", "_")}`;
  const text = environment[shownAs];
  return text ? { text, shownAs } : undefined;
}

/**
 * Reads connection options from flags and environment; flags win. May prompt for a password. Throws
 * {@link BadUsage}.
 */
export async function readConnection(
  flags: ConnectionFlags,
  environment: Variables,
  warn: (line: string) => void,
): Promise<ClientOptions> {
  const setting = (flag: string, given: string | boolean | undefined): Setting | undefined =>
    given === undefined ? variableOf(flag, environment) : { text: String(given), shownAs: `--${flag}` };
  const plain = setting("insecure-transport", flags.insecureTransport);
  const prefersTls =
    (["cacert", "cert", "key"] as const).some((flag) => setting(flag, flags[flag])?.text) ||
    (plain !== undefined && !inPlace(plain.shownAs, () => boolean.parse(plain.text)));
  const listed = setting("endpoints", flags.endpoints) ?? { text: endpointDefault, shownAs: "--endpoints" };
  const endpoints = inPlace(listed.shownAs, () => parseClientEndpoints(listed.text, prefersTls));
  const tls = endpoints.some(isSecure)
    ? new (await import("../config/client-tls")).ClientTlsSettings(flags, environment).checked(warn)
    : {};
  const timeout = setting("dial-timeout", flags.dialTimeout);
  const dialTimeoutMs = timeout && parseDurationMs(timeout.text);
  if (timeout !== undefined && dialTimeoutMs === undefined)
    throw new BadUsage(`${timeout.shownAs}: "${timeout.text}" is not a duration such as 500ms or 2s`);
  const login = await readLogin(setting("user", flags.user)?.text, setting("password", flags.password)?.text);
  return { endpoints, tls, dialTimeoutMs, login };
}

async function readLogin(user: string | undefined, password: string | undefined): Promise<Login | undefined> {
  if (!user) return undefined;
  if (password) return { name: user, password };
  const colon = user.indexOf(":");
  if (colon >= 0) return { name: user.slice(0, colon), password: user.slice(colon + 1) };
  return { name: user, password: await (await import("./framework/input")).askPassword("Password: ") };
}

/** The header Authorization for the REST API. */
export function basicAuthorization(login: Login | undefined): string | undefined {
  return login && `Basic ${Buffer.from(`${login.name}:${login.password}`).toString("base64")}`;
}
