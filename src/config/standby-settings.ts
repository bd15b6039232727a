/** Reads `--standby-of` and the credentials for that source. */
import { join } from "node:path";
import { attempt, withContext } from "../base/attempt";
import { onlySecretOf, readSmallFile } from "../base/files/secret-file";
import type { Login } from "../client/grpc-client";
import { isSecure } from "../client/server-address";
import type { ClientTls } from "../client/tls";
import { inPlace } from "./bad-usage";
import { parseClientEndpoints } from "./client-endpoints";

/** The files are read for each connection, so they can be renewed, and removed after a promotion. */
export interface StandbySettings {
  readonly endpoints: readonly string[];
  readonly tls: ClientTls;
  readonly login: { readonly name: string; readonly passwordFile: string } | undefined;
}

const tlsFlags = ["standby-cacert", "standby-cert", "standby-key"] as const;
const loginFlags = ["standby-user", "standby-password-file"] as const;
type Name = "standby-of" | (typeof tlsFlags | typeof loginFlags)[number];

export function readStandbySettings(
  values: Readonly<Record<Name, string>>,
  refuse: (name: Name, problem: string) => never,
  warnings: string[],
): StandbySettings | undefined {
  if (values["standby-of"] === "") {
    const given = [...tlsFlags, ...loginFlags].find((name) => values[name] !== "");
    if (given !== undefined) warnings.push(`--${given} has no effect without --standby-of`);
    return undefined;
  }
  if (values["standby-user"].includes(":"))
    refuse("standby-user", "must be only a name; put the password into --standby-password-file");
  for (const [one, other] of [["standby-cert", "standby-key"], loginFlags] as const) {
    if (values[one] !== "" && values[other] === "") refuse(one, `requires --${other}`);
    if (values[one] === "" && values[other] !== "") refuse(other, `requires --${one}`);
  }
  if (values["standby-of"].includes("@"))
    refuse("standby-of", "must not contain credentials; use --standby-user and --standby-password-file");
  if (values["standby-of"].split(",").some(mayBeLogin))
    refuse(
      "standby-of",
      "expected client endpoints, such as etcd-1:2379; NAME:PASSWORD, dns:NAME and srv:NAME are not supported",
    );
  const tlsFlag = tlsFlags.find((name) => values[name] !== "");
  const endpoints = inPlace("--standby-of", () =>
    parseClientEndpoints(values["standby-of"], tlsFlag !== undefined),
  );
  if (tlsFlag !== undefined && !endpoints.every(isSecure))
    refuse(tlsFlag, "requires https endpoints in --standby-of");
  const [caFile, certFile, keyFile] = tlsFlags.map((name) => values[name] || undefined);
  const name = values["standby-user"];
  const login = name === "" ? undefined : { name, passwordFile: values["standby-password-file"] };
  return { endpoints, tls: { caFile, certFile, keyFile }, login };
}

/** The usual error for an invalid endpoint would repeat the password. */
function mayBeLogin(item: string): boolean {
  return /^[^:/]+:(?!\/\/)/.test(item) && attempt(() => parseClientEndpoints(item)) === undefined;
}

export function hasCredentials(settings: StandbySettings | undefined): boolean {
  return (settings?.login ?? settings?.tls.certFile) !== undefined;
}

/** Where a standby writes the admin token that it makes for itself. */
export function standbyTokenFileOf(dataDirectory: string): string {
  return join(dataDirectory, "admin-token");
}

export function readStandbyLogin({ login }: StandbySettings): Login | undefined {
  if (login === undefined) return undefined;
  const read = () => onlySecretOf(readSmallFile(login.passwordFile), "password");
  return { name: login.name, password: withContext("--standby-password-file", read) };
}
