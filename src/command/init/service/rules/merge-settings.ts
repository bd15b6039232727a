/**
 * Decides which member becomes the service, and which settings the service gets.
 *
 * Settings are environment variables: --data-dir is KEELSON_DATA_DIR. An empty value removes a setting. The installer
 * stores them in the service's environment file. To "adopt" a member means to turn a process that was started by hand into
 * the service.
 */
import type { ServerOptions } from "../../../../config/server-options";
import { configEdits } from "../config-edits";
import type { Copy } from "../copies";
import type { Directories } from "../directories";
import type { Variables } from "../environment-file";
import { flagOf, type Given, without } from "../settings";

/** What the installer knows before it looks for a running member. */
export interface StoredSources {
  /** The text of the environment file. It is undefined before the first installation. */
  readonly installedText: string | undefined;
  /** The variables in that text. */
  readonly installed: Variables;
  /** The settings that an interrupted run of the installer has saved. */
  readonly interrupted: Given | undefined;
  /** The server flags of this run, including the settings of their configuration file. */
  readonly flags: Given;
}

export interface SettingSources extends StoredSources {
  readonly isServiceRunning: boolean;
  /** The member that was started by hand. The installer looks for one only if the service is not running. */
  readonly adopted: (Given & { readonly options: Pick<ServerOptions, "dataDirectory"> }) | undefined;
}

export const isFirstInstallation = ({ installedText }: StoredSources): boolean => installedText === undefined;

const defaultDirectoryOf = ({ flags }: StoredSources): string =>
  `${flags.variables["KEELSON_NAME"] || "default"}.keelson`;

/** The data directory that a server would use if it had only the flags of this run. */
const namedDirectoryOf = (sources: StoredSources): string =>
  sources.flags.variables["KEELSON_DATA_DIR"] || defaultDirectoryOf(sources);

/** An interrupted run takes precedence over the environment file, because it may have moved the data. */
const storedDirectoryOf = ({ interrupted, installed }: StoredSources): string | undefined =>
  (interrupted?.variables ?? installed)["KEELSON_DATA_DIR"];

/**
 * The data directories in which to look for a member to adopt. The first one that a process has locked is chosen. `nearby`
 * lists the data directories in the working directory.
 */
export function directoriesToSearch(sources: StoredSources, nearby: readonly string[]): string[] {
  // A directory that no setting names is searched only if the operator cannot mean any other member.
  const isUnambiguous =
    isFirstInstallation(sources) && nearby.length === 1 && !sources.flags.variables["KEELSON_NAME"];
  return [
    namedDirectoryOf(sources),
    storedDirectoryOf(sources) ?? defaultDirectoryOf(sources),
    ...(isUnambiguous ? nearby : []),
  ];
}

/** Where the member has kept its data until this run, if there is no running process to ask. */
export function directoriesOfStoppedMember(sources: StoredSources): Directories {
  return {
    dataDirectory: storedDirectoryOf(sources) ?? namedDirectoryOf(sources),
    walDirectory: sources.interrupted?.variables["KEELSON_WAL_DIR"],
  };
}

/** A run without any source of settings is refused, because it would install a new, empty member by accident. */
export function noSettingsProblem(sources: SettingSources, hasServerFlags: boolean): string | undefined {
  const hasEarlierSettings =
    !isFirstInstallation(sources) || sources.interrupted !== undefined || sources.adopted !== undefined;
  if (hasEarlierSettings || hasServerFlags) return undefined;
  return `no member is running with the data directory ${namedDirectoryOf(sources)}; pass the server flags after "--"`;
}

/** The settings of an interrupted run apply only if no member is running. Otherwise the running member's settings apply. */
function inheritedSettings({ isServiceRunning, adopted, interrupted }: SettingSources): Given | undefined {
  if (isServiceRunning) return undefined;
  if (adopted === undefined) return interrupted;
  // The running member's default directories take precedence over those of an earlier installation.
  const directories = { KEELSON_DATA_DIR: adopted.options.dataDirectory, KEELSON_WAL_DIR: "" };
  return { variables: { ...directories, ...adopted.variables }, configFile: adopted.configFile };
}

export interface MergedSettings {
  /** What this run sets or removes. */
  readonly given: Given;
  /** All variables for the environment file. */
  readonly variables: Variables;
  readonly warnings: readonly string[];
}

/**
 * The flags override the inherited settings, which override the installed ones.
 *
 * A configuration file that is passed again applies only its edits, so that it does not undo later settings. The exception
 * is an adoption, which applies the whole file, because the installed settings are not those of the running member.
 */
export function mergeSettings(sources: SettingSources, copies: readonly Copy[]): MergedSettings {
  const { flags, installedText, installed, adopted } = sources;
  const inherited = inheritedSettings(sources);
  const configFile = flags.configFile ?? inherited?.configFile;
  const { kept, unedited, overridden } = configEdits(configFile, installedText, installed, copies);
  const appliesOnlyEdits = configFile !== undefined && adopted === undefined;
  const ignored = appliesOnlyEdits ? unedited : [];
  const requested = {
    ...inherited?.variables,
    ...without(flags.variables, (name) => ignored.includes(name)),
  };

  const warnings: string[] = [];
  if (appliesOnlyEdits) {
    for (const name of overridden) {
      const flag = flagOf(name);
      const explanation = `in ${configFile.path}, because the service's setting may be newer; to change it, pass --${flag} without --config-file`;
      if (ignored.includes(name)) warnings.push(`ignoring ${flag} ${explanation}`);
      else if (!(name in flags.variables)) warnings.push(`ignoring the absence of ${flag} ${explanation}`);
    }
  }
  return { given: { variables: requested, configFile }, variables: { ...kept, ...requested }, warnings };
}

/**
 * Adds the variables from which the setup file (--apply-file) takes passwords. Those that the systemd unit sets are left out,
 * because a copy in the environment file would override a later change in the unit.
 */
export function withPasswords(variables: Variables, passwords: Variables, inUnit: Variables): Variables {
  return { ...variables, ...without(passwords, (name) => name in inUnit) };
}
