/** Decides what to do with a command line that does not start with a command from the table. */
import { basename } from "node:path";
import { newestLevel } from "../base/feature-level";
import { compiler, etcdLevel, keelsonVersion } from "../base/version";
import { readArguments } from "../config/arguments";
import { BadUsage } from "../config/bad-usage";
import {
  type Environment,
  isJson,
  isProgramName,
  parseCommandLine,
  type ParsedCommand,
  refusal,
} from "../config/parse";
import { type CommandName, isCommandName } from "./commands";
import { commandListing, commonServerHelp, compatibilityListing, generalHelp, serverHelp } from "./help";
import type { UnknownCommand } from "./unknown-command";

export type TopLevel =
  | Exclude<ParsedCommand, { kind: "help" | "version" }>
  | { readonly kind: "command"; readonly name: CommandName; readonly words: readonly string[] }
  | UnknownCommand
  /** Print to standard output and exit with code 0. */
  | { readonly kind: "print"; readonly text: string };

/** Starts and prints nothing. Wrong input gives a result of kind "refused" or "unknown". */
export function parseTopLevel(
  argv: readonly string[],
  environment: Environment,
  programName = basename(process.argv0),
): TopLevel {
  const [first = "-", ...rest] = argv;
  if (isCommandName(first)) return { kind: "command", name: first, words: rest };
  if (isProgramName(first)) return parseTopLevel(rest, environment, "etcd");
  if (first === "version") return parseVersion(rest, programName);
  if (first === "help") return parseHelp(rest);
  if (first !== "server" && !first.startsWith("-"))
    return { kind: "unknown", words: argv, isHelpTopic: false };
  if (/^--endpoints(=|$)/.test(first))
    return refusal(
      '--endpoints must come after the command, as in "keelson ctl --endpoints HOST:PORT get KEY"',
    );
  const parsed = parseCommandLine(argv, environment);
  if (parsed.kind === "refused") return refuseMisplacedFlag(argv) ?? parsed;
  if (parsed.kind === "version") return printVersion(programName, parsed.json);
  if (parsed.kind !== "help") return parsed;
  // Scripts search the output of `etcd --help` for flags.
  const isGeneral = argv.length === 1 && programName !== "etcd";
  return { kind: "print", text: isGeneral ? generalHelp() : serverHelp() };
}

/**
 * Rejects a connection flag before the command, which etcdctl allows. The error omits the value, which may be secret.
 */
function refuseMisplacedFlag(argv: readonly string[]): TopLevel | undefined {
  const flag = /^--(?:user|password|cluster-secret-file|certs-dir|cacert|cert|key|token-file)(?==|$)/.exec(
    argv[0]!,
  )?.[0];
  const name = argv.find((word, at) => isCommandName(word) && !/^-[^=]*$/.test(argv[at - 1]!));
  if (flag === undefined || name === undefined) return undefined;
  return refusal(`${flag} must come after the command, as in "keelson ${name} ${flag} ..."`);
}

function parseVersion(rest: readonly string[], programName: string): TopLevel {
  try {
    const { wants, writeOut, byFlag } = readArguments(rest);
    if (wants === "help")
      return {
        kind: "print",
        text: "Usage: keelson version [--write-out text|json]\n\nPrint the version.\n",
      };
    const [other] = byFlag.keys();
    if (other !== undefined) return refusal(`version does not accept --${other}`);
    return printVersion(programName, isJson(writeOut));
  } catch (error) {
    if (error instanceof BadUsage) return refusal(error.message);
    throw error;
  }
}

/** Prints the versions. If the program is run as `etcd`, the "etcd Version" line comes first, as scripts expect. */
function printVersion(programName: string, json: boolean): TopLevel {
  if (json) {
    const versions = {
      keelson: keelsonVersion,
      etcd: etcdLevel,
      bun: Bun.version,
      compiler,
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
    `Compiler: ${compiler.toUpperCase()}`,
  ];
  return { kind: "print", text: `${lines.join("\n")}\n` };
}

function parseHelp([topic, ...more]: readonly string[]): TopLevel {
  if (isCommandName(topic)) return { kind: "command", name: topic, words: [...more, "--help"] };
  if (more.length > 0) return refusal(`unexpected argument "${more[0]}" after "help ${topic}"`);
  switch (topic) {
    case undefined:
    case "help":
      return { kind: "print", text: generalHelp() };
    case "commands":
      return { kind: "print", text: commandListing() };
    case "version":
      return parseVersion(["--help"], "keelson");
    case "server":
      return { kind: "print", text: commonServerHelp() };
    case "compatibility":
      return { kind: "print", text: compatibilityListing() };
    default:
      return { kind: "unknown", words: [topic], isHelpTopic: true };
  }
}
