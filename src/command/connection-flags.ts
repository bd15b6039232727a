/** The flags and environment variables that tell `keelson` commands how to connect. They are the same as etcdctl's. */
import type { ClientOptions, Login } from "../client/grpc-client";
import type { RestOptions } from "../client/rest-client";
import { isSecure } from "../client/server-address";
import { BadUsage, inPlace, type Setting } from "../config/bad-usage";
import { parseClientEndpoints, secretFileVariable } from "../config/client-endpoints";
import { durationHint, parseDurationMs } from "../base/text/duration";
import { messageOf } from "../base/errors";
import type { ClientTlsFlags } from "../config/client-tls";
import { boolean } from "../config/flag-types";
import type { Environment } from "../config/parse";
import { secret } from "../config/secret-settings";
import { directory, file, flag, textAs } from "./framework/flag";
import { type ConnectionFlag, flagName } from "../client/flag-names";

export const endpointDefault = "127.0.0.1:2379";

export const clientTlsFlags = {
  "cluster-secret-file": flag(
    secret("file", file),
    "secret of a cluster that runs with --secure; logs in as root (KEELSON_SECRET_FILE)",
  ),
  "certs-dir": flag(directory, "directory with the CA, client certificate and key (KEELSON_CERTS_DIR)"),
  cacert: flag(file, "CA certificate used to verify the server (ETCDCTL_CACERT)"),
  cert: flag(file, "client certificate (ETCDCTL_CERT)"),
  key: flag(secret("file", file), "private key of the client certificate (ETCDCTL_KEY)"),
  "insecure-skip-tls-verify": flag(
    boolean,
    "skip verification of the server certificate (ETCDCTL_INSECURE_SKIP_TLS_VERIFY)",
  ),
};

export const endpointsFlag = flag(
  textAs("list"),
  `comma-separated endpoints to connect to (KEELSON_ENDPOINTS, ETCDCTL_ENDPOINTS; default ${endpointDefault})`,
);

/** All flags that {@link readConnection} reads, except `--endpoints`. */
export const connectionFlags = {
  ...clientTlsFlags,
  user: flag(
    secret("login", textAs("name[:password]")),
    "user to log in as; prompts for the password if it is omitted (ETCDCTL_USER)",
  ),
  password: flag(
    secret("value", textAs("password")),
    "password; if set, --user is only the user name (ETCDCTL_PASSWORD)",
  ),
  "dial-timeout": flag(textAs("duration"), "connection timeout for each endpoint (default 2s)"),
};

export const tokenFileFlag = flag(
  secret("file", file),
  "file containing an identity provider's token, or the admin token (see the server's --admin-token-file)",
);

export interface ConnectionFlags extends ClientTlsFlags {
  readonly endpoints?: string | undefined;
  /** If false, endpoints without a scheme use TLS, even if no certificate file is given. */
  readonly insecureTransport?: boolean | undefined;
  readonly password?: string | undefined;
  readonly tokenFile?: string | undefined;
  readonly dialTimeout?: string | undefined;
}

/** Reads the environment variable for a flag, such as ETCDCTL_USER for --user. Undefined if it is unset or empty. */
export function variableOf(name: string, environment: Environment): Setting | undefined {
  if (name === "cluster-secret-file") return secretFileVariable(environment);
  const isOurs = name === "certs-dir" || (name === "endpoints" && environment["KEELSON_ENDPOINTS"]);
  const shownAs = `${isOurs ? "KEELSON" : "ETCDCTL"}_${name.toUpperCase().replaceAll("-", "_")}`;
  const text = environment[shownAs];
  return text ? { text, shownAs } : undefined;
}

/**
 * Reads connection options from flags and environment; flags win. May prompt for a password. Throws
 * {@link BadUsage}.
 */
export async function readConnection(
  flags: ConnectionFlags,
  environment: Environment,
  warn: (line: string) => void,
  passwordPrompt?: string,
): Promise<ClientOptions> {
  const { flagNames } = flags;
  const setting = (name: ConnectionFlag, given: string | boolean | undefined): Setting | undefined =>
    given === undefined
      ? variableOf(name, environment)
      : { text: String(given), shownAs: flagName(name, flagNames) };
  const plain = setting("insecure-transport", flags.insecureTransport);
  const prefersTls =
    (["cacert", "cert", "key"] as const).some((name) => setting(name, flags[name])?.text) ||
    Boolean(setting("cluster-secret-file", flags.clusterSecretFile)?.text) ||
    Boolean(setting("certs-dir", flags.certsDir)?.text) ||
    (plain !== undefined && !inPlace(plain.shownAs, () => boolean.parse(plain.text)));
  const listed = setting("endpoints", flags.endpoints) ?? {
    text: endpointDefault,
    shownAs: flagName("endpoints", flagNames),
  };
  const endpoints = inPlace(listed.shownAs, () => parseClientEndpoints(listed.text, prefersTls));
  const tls = endpoints.some(isSecure)
    ? new (await import("../config/client-tls")).ClientTlsSettings(flags, environment).checked(warn)
    : {};
  const timeout = setting("dial-timeout", flags.dialTimeout);
  const dialTimeoutMs = timeout && parseDurationMs(timeout.text);
  if (timeout !== undefined && dialTimeoutMs === undefined)
    throw new BadUsage(`${timeout.shownAs}: "${timeout.text}" is not ${durationHint}`);
  const login = await readLogin(
    setting("user", flags.user)?.text,
    setting("password", flags.password)?.text,
    passwordPrompt,
  );
  const token = flags.tokenFile
    ? await readToken(flags.tokenFile, flagName("token-file", flagNames))
    : undefined;
  return { endpoints, tls, dialTimeoutMs, login, token, flagNames };
}

async function readToken(path: string, shownAs: string): Promise<() => string> {
  const { followTokenFile } = await import("./token-file");
  try {
    return followTokenFile(path, shownAs);
  } catch (error) {
    throw new BadUsage(messageOf(error));
  }
}

/** Prompts for the password, unless it is given or follows a colon in `user`. */
export async function readLogin(
  user: string | undefined,
  password: string | undefined,
  prompt = "Password: ",
): Promise<Login | undefined> {
  if (!user) return undefined;
  if (password) return { name: user, password };
  const colon = user.indexOf(":");
  if (colon >= 0) return { name: user.slice(0, colon), password: user.slice(colon + 1) };
  return { name: user, password: await (await import("./framework/input")).askPassword(prompt) };
}

/** The header Authorization for the REST API. A token takes precedence over a login. */
export function authorizationOf({
  token,
  login,
}: Pick<ClientOptions, "token" | "login">): RestOptions["authorization"] {
  return token === undefined ? basicAuthorization(login) : () => `Bearer ${token()}`;
}

export function basicAuthorization(login: Login | undefined): string | undefined {
  return login && `Basic ${Buffer.from(`${login.name}:${login.password}`).toString("base64")}`;
}
