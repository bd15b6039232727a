/** Runs a top-level command: parses its command line, prints help, and maps errors to exit codes. */
import { readFileSync } from "node:fs";
import { messageOf } from "../../base/errors";
import { BadUsage } from "../../config/bad-usage";
import { BadValue } from "../../config/flag-types";
import type { Environment } from "../../config/parse";
import { withoutPasswords } from "../../config/passwords";
import { textOf } from "./byte-text";
import { type Command, CommandLine, type Conventions } from "./command-line";
import { Failure } from "./failure";
import { complain, configureOutput, OutputFailed, printLines } from "./output";

const defaults: Conventions = {
  syntax: "keelson",
  usageExitCode: 2,
  errorExitCode: 1,
  ignoredOutputErrors: "all",
  exitsAtOnce: false,
  errorText: messageOf,
};

/** etcdctl's exit code if standard output cannot be written. */
const outputExitCode = 6;

/** `name` is what the user typed before `words`, such as "keelson snapshot". Returns the exit code. */
export async function runProgram(
  name: string,
  root: Command,
  words: readonly string[],
  environment: Environment = process.env,
): Promise<number> {
  const conventions = { ...defaults, ...root.conventions };
  const isLikeEtcdctl = conventions.syntax === "etcdctl";
  const isLink = !name.startsWith("keelson");
  const say = (text: string) => complain(`${isLikeEtcdctl ? "Error" : name}: ${withoutPasswords(text)}`);
  configureOutput({ allowsColours: !isLink, ignoredErrors: conventions.ignoredOutputErrors });
  try {
    const line = new CommandLine(root, exactWords(words)).finished(environment);
    const { run } = line.command;
    if (run !== undefined && !line.isOn("help")) {
      if (line.flags.has("endpoints"))
        await (await import("../variable-conflicts")).checkVariables(name, line, environment);
      return (await run({ line, environment, isLink, say })) ?? 0;
    }
    return (await answerWithHelp(name, root, line, isLink)) ? 0 : conventions.usageExitCode;
  } catch (error) {
    if (error instanceof OutputFailed && error.code === "EPIPE") return 0;
    const text = conventions.errorText(error);
    if (text !== "") say(text);
    if (error instanceof Failure) return error.exitCode;
    if (error instanceof OutputFailed && isLikeEtcdctl) return outputExitCode;
    const isUsage = error instanceof BadUsage || error instanceof BadValue;
    return isUsage ? conventions.usageExitCode : conventions.errorExitCode;
  }
}

/**
 * Reads the exact bytes of the arguments from /proc/self/cmdline. In `process.argv`, Bun replaces invalid UTF-8 with
 * U+FFFD, which corrupts binary keys.
 */
function exactWords(words: readonly string[]): readonly string[] {
  if (process.platform !== "linux" || !words.some((word) => word.includes("\ufffd"))) return words;
  return textOf(readFileSync("/proc/self/cmdline"))
    .split("\0")
    .slice(-words.length - 1, -1);
}

/** Returns false if the help is an error message, because the subcommand is missing. */
async function answerWithHelp(
  name: string,
  root: Command,
  line: CommandLine,
  isLink: boolean,
): Promise<boolean> {
  const { helpOf, unknownCommand } = await import("./help");
  // The top-level help lists the flags that `options` is asked for.
  const isTopic = ["help", "options"].includes(line.path[0] ?? "") && !line.isOn("help");
  const topic = isTopic ? new CommandLine(root, line.arguments) : line;
  if (topic.hasUnknownCommand) {
    const problem = unknownCommand(name, topic);
    // etcdctl and etcdutl exit with 0 for an unknown subcommand. Only an unknown top-level command fails.
    throw isLink && line.path.length > 0 ? new Failure(0, problem) : new BadUsage(problem);
  }
  const lines = helpOf(name, root, topic);
  const isWanted = isTopic || line.isOn("help") || line.syntax === "etcdctl";
  if (isWanted) printLines(lines);
  else complain(lines.join("\n"));
  return isWanted;
}
