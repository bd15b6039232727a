/** Parses the command line and decides what to do. */
import { basename } from "node:path";

import type { ServerOptions } from "../config/server-options";
import { newestLevel } from "../base/feature-level";
import { etcdLevel, keelsonVersion } from "../base/version";
import { readArguments } from "../config/arguments";
import { type CommandName, commandNamed, commands } from "./commands";
import { openConfigFile } from "../config/config-file";
import { compatibilityListing, fullHelp, generalHelp, serverHelp } from "./help";
import { nearestName } from "../config/nearest";
import { buildOptions, refuseMissingFeatures } from "../config/complete-options";
import { BadUsage, type Setting, type Settings } from "../config/settings";
import { mergeFlagsOverVariables, readVariables } from "../config/variables";

const names = commands.map(({ name }) => name);
const commandNames = ["server", ...names, "version", "help"];
const helpTopics = ["server", ...names, "compatibility"];
/** Subcommands of etcd's executable that do not exist here. */
const etcdCommands: ReadonlySet<string> = new Set(["gateway", "grpc-proxy"]);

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
  /** Run a subcommand from the table in `command/commands.ts`. */
  | { readonly kind: CommandName; readonly arguments: readonly string[] }
  /** Print to standard output and exit with code 0. */
  | { readonly kind: "print"; readonly text: string }
  /** Print one line to standard error and exit with this code. */
  | {
      readonly kind: "refused";
      readonly line: string;
      readonly exitCode: 2;
      /** The error as JSON, if that was requested. */
      readonly json?: object;
    };

export type Environment = Readonly<Record<string, string | undefined>>;

function refusal(message: string): Extract<ParsedCommand, { kind: "refused" }> {
  return { kind: "refused", line: `keelson: ${new BadUsage(message).message}`, exitCode: 2 };
}

/**
 * Reads the command line (without the program's name), the environment, and the configuration file if one is
 * set. Starts and prints nothing. Wrong input gives a command of kind "refused".
 */
export function parseCommandLine(
  argv: readonly string[],
  environment: Environment,
  programName = basename(process.argv0),
): ParsedCommand {
  try {
    const [command, ...rest] = argv;
    if (command === undefined || command.startsWith("-")) {
      return parseServer(argv, environment, programName, false);
    }
    const row = commandNamed(command);
    if (row !== undefined) return { kind: row.name, arguments: rest };
    switch (command) {
      case "server":
        return parseServer(rest, environment, programName, true);
      case "version":
        return parseVersion(rest, programName);
      case "help":
        return parseHelp(rest);
      default:
        // Skip an extra program name. For example, `docker run IMAGE etcd --name m1` passes "etcd" as an argument.
        if (/^(?:.*\/)?(?:etcd|keelson)$/s.test(command)) return parseCommandLine(rest, environment, "etcd");
        return unknownCommand(command);
    }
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

function unknownCommand(command: string): ParsedCommand {
  if (etcdCommands.has(command)) return refusal(`etcd's ${command} is not part of this release`);
  const nearest = nearestName(command, commandNames);
  const hint = nearest === undefined ? `there are ${commandNames.join(", ")}` : `did you mean ${nearest}?`;
  return refusal(`"${command}" is not a command; ${hint}`);
}

function parseVersion(rest: readonly string[], programName: string): ParsedCommand {
  const { wants, writeOut, byFlag } = readArguments(rest);
  if (wants === "help")
    return { kind: "print", text: "Usage: keelson version [--write-out text|json]\n\nPrints the version.\n" };
  const [other] = byFlag.keys();
  if (other !== undefined) return refusal(`--${other} is not expected behind version`);
  return printVersion(programName, writeOut);
}

/** Prints the versions. If the program is run as `etcd`, the "etcd Version" line comes first, as scripts expect. */
function printVersion(programName: string, writeOut: Setting | undefined): ParsedCommand {
  if (isJson(writeOut)) {
    const versions = {
      keelson: keelsonVersion,
      etcd: etcdLevel,
      bun: Bun.version,
      featureLevel: newestLevel,
    };
    return { kind: "print", text: `${JSON.stringify(versions)}\n` };
  }
  const own = `keelson Version: ${keelsonVersion}`;
  const etcd = `etcd Version: ${etcdLevel}`;
  const lines = [
    ...(programName === "etcd" ? [etcd, own] : [own, etcd]),
    `etcd API Version: ${etcdLevel}`,
    `Feature Level: ${newestLevel}`,
    `Bun Version: ${Bun.version}`,
    `OS/Arch: ${process.platform}/${process.arch}`,
  ];
  return { kind: "print", text: `${lines.join("\n")}\n` };
}

function isJson(writeOut: Setting | undefined): boolean {
  if (writeOut === undefined || writeOut.text === "text") return false;
  if (writeOut.text === "json") return true;
  throw new BadUsage(`${writeOut.shownAs}: "${writeOut.text}" is not one of text, json`);
}

function parseHelp([topic, ...more]: readonly string[]): ParsedCommand {
  const row = commandNamed(topic);
  if (row !== undefined) return { kind: row.name, arguments: [...more, "--help"] };
  if (more.length > 0) return refusal(`"${more[0]}" is not expected behind help ${topic}`);
  switch (topic) {
    case undefined:
      return { kind: "print", text: generalHelp() };
    case "server":
      return { kind: "print", text: serverHelp() };
    case "compatibility":
      return { kind: "print", text: compatibilityListing() };
    default: {
      const nearest = nearestName(topic, helpTopics);
      const hint = nearest === undefined ? `there are ${helpTopics.join(", ")}` : `did you mean ${nearest}?`;
      return refusal(`there is no help about "${topic}"; ${hint}`);
    }
  }
}

function parseServer(
  argv: readonly string[],
  environment: Environment,
  programName: string,
  serverNamed: boolean,
): ParsedCommand {
  const fromFlags = readArguments(argv);
  const { wants, writeOut } = fromFlags;
  if (wants === "version") return printVersion(programName, writeOut);
  if (wants === "help") return { kind: "print", text: serverNamed ? serverHelp() : fullHelp() };
  if (writeOut !== undefined && wants !== "check")
    return refusal(`${writeOut.shownAs} goes together with --check`);
  // Refuse flags that ask for an unsupported feature, even if a configuration file overrides all flags.
  refuseMissingFeatures(fromFlags);
  const fromVariables = readVariables(environment);
  const configFile = [fromFlags.configFile, fromVariables.configFile].find((one) => one?.text);
  const settings =
    configFile === undefined
      ? mergeFlagsOverVariables(fromFlags, fromVariables.settings())
      : readOnlyConfigFile(configFile, [...fromFlags.byFlag.values(), ...fromVariables.given]);
  const warnings = [...settings.warnings];
  const options = buildOptions(settings, warnings, environment);
  if (wants === "check") return { kind: "check", options, warnings, json: isJson(writeOut) };
  return { kind: "server", options, warnings };
}

/** As in etcd, a configuration file replaces all flags and variables. A warning names the ignored ones. */
function readOnlyConfigFile(configFile: Setting, others: readonly Setting[]): Settings {
  const settings = openConfigFile(configFile);
  const warnings = [...settings.warnings];
  for (const { shownAs } of others) {
    warnings.push(`${shownAs} is ignored, because the configuration file ${configFile.text} is given`);
  }
  return { byFlag: settings.byFlag, warnings };
}
