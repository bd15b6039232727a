/** Turns server flags, and the settings of a running member, into variables for the service. */
import { readFileSync, statSync } from "node:fs";
import { dirname, isAbsolute, resolve } from "node:path";
import { BadUsage } from "../../../config/bad-usage";
import { openConfigFile } from "../../../config/config-file";
import { flagNames, logStreams } from "../../../config/flags";
import { parseCommandLine, settingsOf } from "../../../config/parse";
import type { ServerOptions } from "../../../config/server-options";
import { isUrl } from "../../../destination/destination";
import { outlineSetupFile } from "../../../service/setup/setup-file";
import type { Variables } from "./environment-file";

export const variableOf = (flag: string): string => `KEELSON_${flag.toUpperCase().replaceAll("-", "_")}`;

/** Empty if the variable is not a setting. */
export const flagOf = (variable: string): string =>
  /^KEELSON_(.*)/.exec(variable)?.[1]!.toLowerCase().replaceAll("_", "-") ?? "";

export type Warn = (warning: string) => void;

/** The flags that name one file to read. */
export const fileFlags = flagNames.filter((name) => /-file$|^(?:standby-)?(?:cacert|cert|key)$/.test(name));
/** The flags that may list paths, besides URLs and the names of streams. */
const pathListFlags = new Set([
  "backup-to",
  "restore-from",
  "prevent-empty-start",
  "log-outputs",
  "audit-log",
]);

const fileVariables = new Set([
  ...fileFlags.map(variableOf),
  "KEELSON_CERTS_DIR",
  "AWS_CA_BUNDLE",
  "AWS_CONFIG_FILE",
  "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
  "AWS_SHARED_CREDENTIALS_FILE",
  "AWS_WEB_IDENTITY_TOKEN_FILE",
  "SSL_CERT_FILE",
]);

/** Variables that a member reads besides its settings. */
export const otherVariables = /^(?:AWS_|OIDC_|SSL_CERT_|(?:https?|no)_proxy$)/i;

/** Replaces the paths of the files that the variables name. */
export function mapFiles(variables: Variables, map: (path: string, variable: string) => string): Variables {
  return Object.fromEntries(
    Object.entries(variables).map(([name, value]) => {
      if (name === "KEELSON_AUTH_TOKEN")
        return [name, value.replaceAll(/(?<=\b(?:pub|priv)-key=)[^,]+/g, (path) => map(path, name))];
      return [name, value !== "" && fileVariables.has(name) ? map(value, name) : value];
    }),
  );
}

export interface NamedFile {
  readonly variable: string;
  readonly path: string;
}

export function filesIn(variables: Variables): NamedFile[] {
  const files: NamedFile[] = [];
  mapFiles(variables, (path, variable) => {
    files.push({ variable, path });
    return path;
  });
  return files;
}

export const without = (variables: Variables, isDropped: (name: string) => boolean): Variables =>
  Object.fromEntries(Object.entries(variables).filter(([name]) => !isDropped(name)));

export function optionsOf(variables: Variables, warn?: Warn): ServerOptions {
  const parsed = parseCommandLine([], variables);
  if (parsed.kind === "server") {
    for (const warning of parsed.warnings) warn?.(warning);
    return parsed.options;
  }
  throw new BadUsage(parsed.kind === "refused" ? parsed.reason : "expected server flags");
}

export interface Given {
  readonly variables: Variables;
  /** With the variables that it sets, except for the directories. */
  readonly configFile: { readonly path: string; readonly settings: Variables } | undefined;
}

/** All paths become absolute, except for those of the data directories. */
export function givenBy(
  argv: readonly string[],
  environment: Variables = {},
): Given & { readonly warnings: readonly string[] } {
  const { settings, configFile } = settingsOf(argv, environment);
  const absolute = (item: string): string =>
    item === "" || item === "off" || logStreams.has(item) || isUrl(item) ? item : resolve(item);
  const entries = [...settings.byFlag].map(([flag, { text }]) => [
    variableOf(flag),
    pathListFlags.has(flag)
      ? text
          .split(",")
          .map((item) => absolute(item.trim()))
          .join()
      : text,
  ]);
  const others = Object.entries(environment).filter(([name]) => otherVariables.test(name));
  const variables = mapFiles(Object.fromEntries([...entries, ...others]) as Variables, (path) =>
    resolve(path),
  );
  const { warnings } = settings;
  if (configFile === undefined || !statSync(configFile.text).isFile())
    return { variables, warnings, configFile: undefined };
  // A flag takes the place of an empty value in the file.
  const inFile = [...openConfigFile(configFile).byFlag].filter(
    ([flag, { text }]) => !/^(?:data|wal)-dir$/.test(flag) && settings.byFlag.get(flag)?.text === text,
  );
  const own = without(variables, (name) => !inFile.some(([flag]) => flag === flagOf(name)));
  return { variables, warnings, configFile: { path: resolve(configFile.text), settings: own } };
}

export interface SetupInputs {
  /** These must stay beside the setup file. */
  readonly relativeFiles: readonly string[];
  readonly absoluteFiles: readonly string[];
  readonly passwordVariables: Variables;
  readonly backupDestinations: readonly string[] | undefined;
}

export const filesOfIssuers = (
  issuers: readonly Partial<Record<"clientSecretFile" | "caFile" | "bearerTokenFile", string | undefined>>[],
): string[] =>
  issuers.flatMap((one) => [one.clientSecretFile ?? [], one.caFile ?? [], one.bearerTokenFile ?? []].flat());

/** What the file of `--apply-file` refers to. `update` is the file that is about to replace it. */
export function setupInputsOf(
  options: ServerOptions,
  environment: Variables,
  update: string | undefined,
): SetupInputs {
  const { applyFile: name } = options;
  if (name === undefined)
    return { relativeFiles: [], absoluteFiles: [], passwordVariables: {}, backupDestinations: undefined };
  const { setup, passwordFiles, passwordVariables } = outlineSetupFile(readFileSync(update ?? name), name);
  return {
    relativeFiles: passwordFiles
      .filter((path) => !isAbsolute(path))
      .map((path) => resolve(dirname(name), path)),
    absoluteFiles: [...passwordFiles.filter(isAbsolute), ...filesOfIssuers(setup.issuers ?? [])],
    passwordVariables: without(environment, (variable) => !passwordVariables.includes(variable)),
    backupDestinations: setup.backup?.to,
  };
}
