/** Reads `KEELSON_*` and `ETCD_*` variables. Their names are the flags' names in capitals. */
import { BadUsage } from "./bad-usage";
import { flagNames } from "./flags";
import { nearestName } from "./nearest";
import { goneNames, oldNames } from "./old-names";
import { Gatherer, type Setting, type Settings } from "./settings";

/** The prefixes of variables, in order of precedence. */
const variablePrefixes = ["KEELSON_", "ETCD_"] as const;

/** For example, "ETCD_" and "listen-client-urls" give "ETCD_LISTEN_CLIENT_URLS". */
function variableName(prefix: string, name: string): string {
  return prefix + name.toUpperCase().replaceAll("-", "_");
}

/**
 * Variables that Kubernetes and Docker set in containers for a service named etcd or
 * keelson. They are not settings.
 */
const ofService = /_SERVICE_(?:HOST|PORT)(?:_|$)|_PORT(?:_\d+_(?:TCP|UDP)(?:_|$)|$)/;

export interface ReadVariables {
  readonly configFile: Setting | undefined;
  /** The variables that are set, by the current or old name of their flag. */
  readonly given: ReadonlyMap<string, Setting>;
  /** Parses the variables that `isWanted` selects, and throws if one is invalid. */
  settings(isWanted?: (name: string) => boolean): Settings;
}

/** Reads all variables. Empty ones count as not set. */
export function readVariables(environment: Readonly<Record<string, string | undefined>>): ReadVariables {
  const gatherer = new Gatherer();
  const allNames = [...flagNames, ...oldNames.keys(), ...goneNames.keys(), "config-file"];
  // Do not warn of the variables of client commands, which often run in the same shell. Without the endpoints,
  // KEELSON_SECRET_FILE may be a mistake for KEELSON_CLUSTER_SECRET_FILE.
  const used = new Set(["KEELSON_ENDPOINTS"]);
  if (environment["KEELSON_ENDPOINTS"]) used.add("KEELSON_SECRET_FILE");
  const found = new Map<string, Setting>();
  let configFile: Setting | undefined;
  for (const name of allNames) {
    const given: Setting[] = [];
    for (const prefix of variablePrefixes) {
      const variable = variableName(prefix, name);
      const value = environment[variable];
      if (value === undefined) continue;
      used.add(variable);
      // Environment files with Windows line ends leave a carriage return at the end of each value.
      const text = value.replace(/\r+$/, "");
      if (text !== "") given.push({ text, shownAs: variable });
    }
    const [first, second] = given;
    if (first === undefined) continue;
    if (second !== undefined) {
      gatherer.warnings.push(`${second.shownAs} is overridden by ${first.shownAs}`);
    }
    if (name === "config-file") configFile = gatherer.admit(name, first);
    else found.set(name, first);
  }
  for (const [variable, value] of Object.entries(environment)) {
    const prefix = variablePrefixes.find((one) => variable.startsWith(one));
    if (prefix === undefined || used.has(variable) || value === undefined || ofService.test(variable))
      continue;
    const name = variable.slice(prefix.length).toLowerCase().replaceAll("_", "-");
    const meant = meantName(name, allNames);
    const rightName = meant && variableName(prefix, meant);
    const hint = hints.get(name) ?? (rightName === undefined ? "" : `; did you mean ${rightName}?`);
    gatherer.warnings.push(`ignoring unknown environment variable ${variable}${hint}`);
    if (meant !== undefined)
      gatherer.ignore(
        meant,
        value.trim(),
        `unknown environment variable ${variable} has no effect; set ${rightName} instead, or unset it`,
      );
  }
  if (configFile === undefined) refuseMistypedConfigFile(environment);
  return {
    configFile,
    given: found,
    settings(isWanted = () => true) {
      for (const [name, setting] of found) if (isWanted(name)) gatherer.take(name, setting);
      return gatherer.finish();
    },
  };
}

/** Matches only this exact mistake, because Bitnami's image sets the similar ETCD_CONF_FILE for its own scripts. */
function refuseMistypedConfigFile(environment: Readonly<Record<string, string | undefined>>): void {
  const prefix = variablePrefixes.find((one) => environment[`${one}CONFIGFILE`]);
  if (prefix !== undefined)
    throw new BadUsage(`unknown environment variable ${prefix}CONFIGFILE; set ${prefix}CONFIG_FILE instead`);
}

/** Unknown names that are not typing mistakes. */
const hints: ReadonlyMap<string, string> = new Map([
  ["root-password", "; it does not enable authentication: to do so, define the user root in --apply-file"],
  ["secret-file", "; a server reads its secret from KEELSON_CLUSTER_SECRET_FILE"],
]);

function meantName(name: string, names: readonly string[]): string | undefined {
  if (hints.has(name)) return undefined;
  // Try common naming mistakes first, because edit distance would match them to an unrelated peer setting.
  const variants = [
    `${name}-file`,
    `client-${name}`,
    name.replace(/^client-/, ""),
    name.replace(/^master-/, "encryption-"),
  ];
  return variants.find((one) => names.includes(one)) ?? nearestName(name, names);
}

/**
 * The variable with which some etcd images enable authentication, so that users expect it to protect their data. Undefined
 * under the scripts of those images, which set ETCD_DAEMON_USER and need a running member to enable authentication.
 */
export function rootPasswordVariableIn(
  environment: Readonly<Record<string, string | undefined>>,
): string | undefined {
  if (environment["ETCD_DAEMON_USER"]) return undefined;
  return variablePrefixes
    .flatMap((prefix) => [`${prefix}ROOT_PASSWORD`, `${prefix}ROOT_PASSWORD_FILE`])
    .find((variable) => environment[variable]?.trim());
}

/** Combines both sources. Flags take precedence, and a warning names each variable that is ignored. */
export function mergeFlagsOverVariables(fromFlags: Settings, fromVariables: Settings): Settings {
  const byFlag = new Map(fromVariables.byFlag);
  const warnings = [...fromFlags.warnings, ...fromVariables.warnings];
  const ignored = [...fromFlags.ignored, ...fromVariables.ignored];
  for (const [name, setting] of fromFlags.byFlag) {
    const loser = byFlag.get(name);
    if (loser !== undefined) {
      const warning = `${loser.shownAs} is overridden by ${setting.shownAs}`;
      warnings.push(warning);
      if (setting.text === "")
        ignored.push({
          flag: name,
          text: loser.text,
          problem: `${warning}, which is empty; remove one of them`,
        });
    }
    byFlag.set(name, setting);
  }
  return { byFlag, warnings, ignored };
}
