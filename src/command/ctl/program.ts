/** Code shared by etcdctl and etcdutl: selects the command, prints help, and maps errors to exit codes. */
import { etcdLevel } from "../../base/version";
import { withoutPasswords } from "../../config/passwords";
import { textOf } from "../framework/byte-text";
import { allowColours, complain, OutputFailed, printLines } from "../framework/output";
import { errorText, exit, Failure } from "./failure";
import { type Command, CommandLine, flag } from "../framework/command-line";
import { formats, type Printer } from "./printer";

export const writeOutFlag = flag("text", "output format", { short: "w", fallback: "simple", offer: formats });

/** The commands that etcdctl and etcdutl both have. */
export function commonCommands(original: "etcdctl" | "etcdutl"): Record<string, Command<Printer>> {
  const api = etcdLevel.slice(0, etcdLevel.lastIndexOf("."));
  return {
    version: {
      summary: `print the release of ${original} that this program stands for`,
      run: async (printer) =>
        printer.tell([`${original} version: ${etcdLevel}`, `API version: ${api}`], {
          version: etcdLevel,
          api,
        }),
    },
    completion: {
      summary: "print the completion script for a shell",
      usage: "<shell>",
      offers: [["bash", "zsh", "fish", "powershell"]],
      examples: ["source <(% bash)", "% fish | source"],
      run: async ({ line, isLink }) =>
        (await import("../completion/scripts")).printScript(isLink ? original : "keelson", line.arguments),
    },
    help: { summary: "print the help of a command", usage: "[command]", examples: ["% snapshot"] },
  };
}

/**
 * Reads the exact bytes of the arguments from /proc/self/cmdline. In `process.argv`, Bun replaces invalid UTF-8 with
 * U+FFFD, which corrupts binary keys.
 */
function exactWords(words: readonly string[]): readonly string[] {
  if (process.platform !== "linux" || !words.some((word) => word.includes("\ufffd"))) return words;
  return textOf(process.getBuiltinModule("node:fs").readFileSync("/proc/self/cmdline"))
    .split("\0")
    .slice(-words.length - 1, -1);
}

/** Parses the arguments and calls `run`, or prints help if that was requested. Returns the exit code. */
export async function runProgram<Context>(
  name: string,
  root: Command<Context>,
  words: readonly string[],
  run: (line: CommandLine<Context>, isLink: boolean) => Promise<void>,
): Promise<number> {
  const isLink = !name.startsWith("keelson");
  if (!isLink) allowColours();
  try {
    const line = new CommandLine(root, exactWords(words)).finished();
    if (line.command.run !== undefined && !line.isOn("help")) await run(line, isLink);
    else await answerWithHelp(name, root, line, isLink);
    return 0;
  } catch (error) {
    if (error instanceof OutputFailed && error.code === "EPIPE") return 0;
    const text = errorText(error);
    if (text !== "") complain(`Error: ${withoutPasswords(text)}`);
    return error instanceof Failure ? error.exitCode : error instanceof OutputFailed ? exit.io : exit.error;
  }
}

async function answerWithHelp(
  name: string,
  root: Command,
  line: CommandLine,
  isLink: boolean,
): Promise<void> {
  const { helpOf, unknownCommand } = await import("../framework/help");
  // The top-level help lists the flags that `options` is asked for.
  const isTopic = ["help", "options"].includes(line.path[0] ?? "") && !line.isOn("help");
  const topic = isTopic ? new CommandLine(root, line.arguments) : line;
  // etcdctl and etcdutl exit with 0 for an unknown subcommand. Only an unknown top-level command fails.
  if (topic.hasUnknownCommand)
    throw new Failure(isLink && line.path.length > 0 ? 0 : exit.error, unknownCommand(name, topic));
  printLines(helpOf(name, root, topic));
}
