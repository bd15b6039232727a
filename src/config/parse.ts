/** Reads the server's command line, variables and configuration file. */
import { readArguments } from "./arguments";
import { buildOptions } from "./complete-options";
import { openConfigFile } from "./config-file";
import { isOwnFlag } from "./flags";
import { refuseMissingFeatures } from "./missing-features";
import { refuseIgnoredProtections } from "./rules/protections";
import type { ServerOptions } from "./server-options";
import { BadUsage, flagBehind, type IgnoredSetting, type Setting, type Settings } from "./settings";
import { mergeFlagsOverVariables, type ReadVariables, readVariables } from "./variables";

/**
 * The result of parsing a command line. Parsing starts nothing, prints nothing and
 * never throws for wrong input.
 */
export type ParsedCommand =
  | {
      readonly kind: "server";
      readonly options: ServerOptions;
      /** Warnings to log before the start, one line each. */
      readonly warnings: readonly string[];
    }
  /** Print the effective settings without changing anything. */
  | {
      readonly kind: "check";
      readonly options: ServerOptions;
      readonly warnings: readonly string[];
      readonly json: boolean;
    }
  | { readonly kind: "help" }
  | { readonly kind: "version"; readonly json: boolean }
  /** Print one line to standard error and exit with this code. */
  | {
      readonly kind: "refused";
      readonly line: string;
      /** `line` without the name of the program, for a command that reports the error as its own. */
      readonly reason: string;
      readonly exitCode: 2;
      /** The error as JSON, if that was requested. */
      readonly json?: object;
    };

export type Environment = Readonly<Record<string, string | undefined>>;

/** Whether an argument is an extra program name. For example, `docker run IMAGE etcd --name m1` passes "etcd". */
export function isProgramName(word: string): boolean {
  return /^(?!-)(?:.*\/)?(?:etcd|keelson)$/s.test(word);
}

export function refusal(message: string): Extract<ParsedCommand, { kind: "refused" }> {
  const reason = new BadUsage(message).message;
  return { kind: "refused", line: `keelson: ${reason}`, reason, exitCode: 2 };
}

/**
 * Reads the command line (without the program's name), the environment, and the configuration file if one is
 * set. Starts and prints nothing. Wrong input gives a command of kind "refused".
 */
export function parseCommandLine(argv: readonly string[], environment: Environment): ParsedCommand {
  const [first = "", ...rest] = argv;
  if (isProgramName(first)) return parseCommandLine(rest, environment);
  try {
    return parseServer(first === "server" ? rest : argv, environment);
  } catch (error) {
    if (!(error instanceof BadUsage)) throw error;
    const refused = refusal(error.message);
    if (!asksForJson(argv)) return refused;
    return { ...refused, json: { settings: [], warnings: [], problem: error.message } };
  }
}

/** Whether JSON output is requested. Also works on a command line with errors. */
function asksForJson(argv: readonly string[]): boolean {
  const form = /^--?(?:w|write-out)$/;
  const inJson = argv.some(
    (word, at) =>
      /^--?(?:w|write-out)=json$/.test(word) || (word === "json" && form.test(argv[at - 1] ?? "")),
  );
  return inJson && argv.some((word) => /^--?check$/.test(word));
}

export function isJson(writeOut: Setting | undefined): boolean {
  if (writeOut === undefined || writeOut.text === "text") return false;
  if (writeOut.text === "json") return true;
  throw new BadUsage(`${writeOut.shownAs}: "${writeOut.text}" is not one of text, json`);
}

function parseServer(argv: readonly string[], environment: Environment): ParsedCommand {
  const fromFlags = readArguments(argv);
  const { wants, writeOut } = fromFlags;
  if (wants === "version") return { kind: "version", json: isJson(writeOut) };
  if (wants === "help") return { kind: "help" };
  if (writeOut !== undefined && wants !== "check") return refusal(`${writeOut.shownAs} requires --check`);
  // Refuse flags that ask for an unsupported feature, even if a configuration file overrides them.
  refuseMissingFeatures(fromFlags);
  const { settings, configFile } = mergeSources(fromFlags, environment);
  const warnings = [...settings.warnings];
  const options = {
    ...buildOptions(settings, warnings, environment),
    ...(configFile && { configFile: { path: configFile.text, argv } }),
  };
  if (wants === "check") return { kind: "check", options, warnings, json: isJson(writeOut) };
  return { kind: "server", options, warnings };
}

/** The settings of a server's command line, which may be incomplete or have empty values. Throws {@link BadUsage}. */
export function settingsOf(
  argv: readonly string[],
  environment: Environment,
): ReturnType<typeof mergeSources> {
  const [first = "", ...rest] = argv;
  if (isProgramName(first) || first === "server") return settingsOf(rest, environment);
  const fromFlags = readArguments(argv, true);
  if (fromFlags.wants !== "server") throw new BadUsage(`--${fromFlags.wants} is not a setting`);
  return mergeSources(fromFlags, environment);
}

function mergeSources(
  fromFlags: ReturnType<typeof readArguments>,
  environment: Environment,
): { readonly settings: Settings; readonly configFile: Setting | undefined } {
  const fromVariables = readVariables(environment);
  const configFile = [fromFlags.configFile, fromVariables.configFile].find((one) => one?.text);
  const settings =
    configFile === undefined
      ? mergeFlagsOverVariables(fromFlags, fromVariables.settings())
      : withConfigFile(configFile, fromFlags, fromVariables);
  refuseIgnoredProtections(settings);
  return { settings, configFile };
}

/**
 * As in etcd, a configuration file replaces all of etcd's flags and variables, and a warning names each. Keelson's own
 * settings apply unless the file sets them.
 */
function withConfigFile(configFile: Setting, fromFlags: Settings, fromVariables: ReadVariables): Settings {
  const fromFile = openConfigFile(configFile);
  const inFile = new Set<string>(
    [...fromFile.byFlag].flatMap(([name, { text }]) => (text === "" ? [] : name)),
  );
  const applies = (name: string): boolean => isOwnFlag(name) && !inFile.has(name);
  const own = mergeFlagsOverVariables(
    { ...fromFlags, byFlag: new Map([...fromFlags.byFlag].filter(([name]) => applies(name))) },
    fromVariables.settings(applies),
  );
  const warnings: string[] = [];
  const ignored: IgnoredSetting[] = [];
  for (const [name, { text, shownAs }] of [...fromFlags.byFlag, ...fromVariables.given]) {
    if (applies(name)) continue;
    const warning = `${shownAs} is ignored because the configuration file ${configFile.text} takes precedence`;
    warnings.push(warning);
    const flag = flagBehind(name);
    // Images and systemd units set this variable for every start.
    const isPreset = flag === "data-dir" && shownAs !== "--data-dir";
    if (flag !== undefined && !isPreset)
      ignored.push({ flag, text, problem: `${warning}; set ${flag} in that file, or remove ${shownAs}` });
  }
  return {
    byFlag: new Map([...fromFile.byFlag, ...own.byFlag]),
    warnings: [...fromFile.warnings, ...warnings, ...own.warnings],
    ignored: [...fromFile.ignored, ...ignored, ...own.ignored],
  };
}
