/** The names under which the user has given the settings of a connection, so that a message can name the right flag. */

export type ConnectionFlag =
  | "endpoints"
  | "cacert"
  | "cert"
  | "key"
  | "certs-dir"
  | "cluster-secret-file"
  | "insecure-transport"
  | "user"
  | "password"
  | "token-file"
  | "dial-timeout";

/** Lists only the names that differ from those of `keelson ctl`, such as `{ cacert: "--standby-cacert" }`. */
export type FlagNames = { readonly [Flag in ConnectionFlag]?: string };

export function flagName(flag: ConnectionFlag, names: FlagNames | undefined): string {
  return names?.[flag] ?? `--${flag}`;
}

/** The flags of a client certificate and its key, as in "--cert and --key". */
export function certificateFlags(names: FlagNames | undefined): string {
  return `${flagName("cert", names)} and ${flagName("key", names)}`;
}
