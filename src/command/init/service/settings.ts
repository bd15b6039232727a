/** Turns server flags, and the settings of a running member, into variables for the service. */
import { resolve } from "node:path";
import { BadUsage } from "../../../config/bad-usage";
import { flagNames } from "../../../config/flags";
import { parseCommandLine, settingsOf } from "../../../config/parse";
import type { ServerOptions } from "../../../config/server-options";
import { openApplyFile } from "../../../service/setup/setup-file";
import type { Variables } from "./environment-file";

export const variableOf = (flag: string): string => `KEELSON_${flag.toUpperCase().replaceAll("-", "_")}`;

/** The flags that name one file to read. That of `--restore-from-file` need not exist. */
export const fileFlags = flagNames.filter((name) =>
  /(?<!restore-from)-file$|^(?:cacert|cert|key)$/.test(name),
);

const fileVariables = new Set([
  ...fileFlags.map(variableOf),
  "KEELSON_CERTS_DIR",
  "AWS_CA_BUNDLE",
  "AWS_CONFIG_FILE",
  "AWS_SHARED_CREDENTIALS_FILE",
]);

/** Variables that a member reads besides its settings. */
const otherVariables = /^(?:AWS_|OIDC_|SSL_CERT_|(?:https?|no)_proxy$)/i;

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

export function optionsOf(variables: Variables): ServerOptions {
  const parsed = parseCommandLine([], variables);
  if (parsed.kind === "server") return parsed.options;
  throw new BadUsage(
    parsed.kind === "refused" ? parsed.line.replace(/^keelson: /, "") : "expected server flags",
  );
}

/** Files get absolute paths, but data directories stay as they were given. */
export function variablesOf(argv: readonly string[], environment: Variables = {}): Variables {
  const entries = [...settingsOf(argv, environment).byFlag].map(([flag, { text }]) => [
    variableOf(flag),
    text,
  ]);
  const others = Object.entries(environment).filter(([name]) => otherVariables.test(name));
  return mapFiles(Object.fromEntries([...entries, ...others]) as Variables, (path) => resolve(path));
}

export interface SetupInputs {
  readonly passwordFiles: readonly string[];
  readonly passwordVariables: Variables;
  readonly issuerFiles: readonly string[];
  readonly backupDestinations: readonly string[];
}

/** What the file of `--apply-file` refers to. */
export function setupInputsOf(options: ServerOptions, environment: Variables): SetupInputs {
  const passwordFiles: string[] = [];
  const passwordVariables: Record<string, string> = {};
  const recording = new Proxy(environment, {
    get: (all, name: string) => (passwordVariables[name] = all[name]!),
  });
  const setup = openApplyFile(options, recording, { beforeRead: (path) => passwordFiles.push(path) });
  const issuerFiles = (setup?.issuers ?? [])
    .flatMap((issuer) => [issuer.clientSecretFile, issuer.caFile, issuer.bearerTokenFile])
    .filter((path) => path !== undefined);
  return { passwordFiles, passwordVariables, issuerFiles, backupDestinations: setup?.backup?.to ?? [] };
}
