/** Decides what to do with a command line that does not start with a command from the table. */
import { basename } from "node:path";
import { newestLevel } from "../base/feature-level";
import { etcdLevel, keelsonVersion } from "../base/version";
import { readArguments } from "../config/arguments";
import { BadUsage } from "../config/bad-usage";
import { nearestName } from "../config/nearest";
import {
  type Environment,
  isJson,
  isProgramName,
  parseCommandLine,
  type ParsedCommand,
  refusal,
} from "../config/parse";
import { type CommandName, commandNames, isCommandName } from "./commands";
import { compatibilityListing, fullHelp, generalHelp, serverHelp } from "./help";

const firstWords = ["server", ...commandNames, "version", "help"];
const helpTopics = ["server", ...commandNames, "compatibility"];
/** Subcommands of etcd's executable that do not exist here. */
const etcdCommands: ReadonlySet<string> = new Set(["gateway", "grpc-proxy"]);

export type TopLevel =
  | Exclude<ParsedCommand, { kind: "help" | "version" }>
  | { readonly kind: "command"; readonly name: CommandName; readonly words: readonly string[] }
  /** Print to standard output and exit with code 0. */
  | { readonly kind: "print"; readonly text: string };

/** Starts and prints nothing. Wrong input gives a result of kind "refused". */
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
  if (first !== "server" && !first.startsWith("-")) return unknownCommand(first);
  const parsed = parseCommandLine(argv, environment);
  if (parsed.kind === "version") return printVersion(programName, parsed.json);
  if (parsed.kind === "help") return { kind: "print", text: first === "server" ? serverHelp() : fullHelp() };
  return parsed;
}

function unknownCommand(command: string): TopLevel {
  if (etcdCommands.has(command)) return refusal(`etcd's ${command} is not part of this release`);
  const nearest = nearestName(command, firstWords);
  const hint = nearest === undefined ? `there are ${firstWords.join(", ")}` : `did you mean ${nearest}?`;
  return refusal(`"${command}" is not a command; ${hint}`);
}

function parseVersion(rest: readonly string[], programName: string): TopLevel {
  try {
    const { wants, writeOut, byFlag } = readArguments(rest);
    if (wants === "help")
      return {
        kind: "print",
        text: "Usage: keelson version [--write-out text|json]\n\nPrints the version.\n",
      };
    const [other] = byFlag.keys();
    if (other !== undefined) return refusal(`--${other} is not expected behind version`);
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

function parseHelp([topic, ...more]: readonly string[]): TopLevel {
  if (isCommandName(topic)) return { kind: "command", name: topic, words: [...more, "--help"] };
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
