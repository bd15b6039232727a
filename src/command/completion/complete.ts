/** Computes shell completions. The output has etcdctl's format, so etcdctl's completion scripts work too. */
import { commandNamed, commands } from "../commands";
import { type Command, CommandLine, type Offer } from "../framework/command-line";
import { ctlTree } from "../ctl/tree";
import { harmless } from "../framework/byte-text";
import { printLines } from "../framework/output";
import { utlTree } from "../utl/etcdutl";
import { type Candidate, fromCluster } from "./from-cluster";
import { commandFromHelp, helpOf } from "./from-help";
import { expanded, quoted, splitLine } from "./shell-words";

type Answer = readonly Candidate[] | "file";

const firstWords: readonly Candidate[] = [
  { word: "server", description: "start a member" },
  ...commands.map(({ name, summary }) => ({ word: name, description: summary })),
  { word: "version", description: "print the version" },
  { word: "help", description: "flags and examples of a command" },
];

async function offered(offer: Offer | undefined, typed: string, line: CommandLine): Promise<Answer> {
  if (offer === "file") return offer;
  return typeof offer === "string"
    ? fromCluster(offer, typed, line)
    : (offer ?? []).map((word) => ({ word }));
}

async function inTree(root: Command, before: readonly string[], typed: string): Promise<Answer> {
  const line = new CommandLine(root, before);
  if (line.path[0] === "help") return inTree(root, line.arguments, typed);
  if (line.unfinished !== undefined) return offered(line.unfinished.flag.offer, typed, line);
  if (typed.startsWith("-") && line.dashesAt === undefined) {
    const [start, name = ""] = /^--([^=]+)=/.exec(typed) ?? [];
    if (start === undefined)
      return [...line.flags].map(([flag, { help }]) => ({ word: `--${flag}`, description: help }));
    const values = await offered(line.flags.get(name)?.offer, typed.slice(start.length), line);
    return values === "file" ? values : values.map((value) => ({ ...value, word: start + value.word }));
  }
  const { commands: below, offers, usage } = line.command;
  if (below !== undefined && !line.hasUnknownCommand)
    return Object.entries(below).map(([word, { summary }]) => ({ word, description: summary }));
  if (line.dashesAt !== undefined && usage?.includes("-- command")) return "file";
  return offered(offers?.[line.arguments.length], typed, line);
}

/** Takes the words typed after "keelson". Returns the matching command tree, and the words to parse with that tree. */
export function treeOf(words: readonly string[]): [Command, readonly string[]] {
  const [first = "", second = ""] = words;
  if (first === "ctl") return [ctlTree, words.slice(1)];
  if (["hashkv", "defrag", "completion"].includes(first)) return [utlTree, words];
  if (commandNamed(first) === undefined && first !== "version")
    return [commandFromHelp(helpOf(["server"])), words];
  const command = commandFromHelp(helpOf([first]));
  return command.commands?.[second] === undefined
    ? [command, words.slice(1)]
    : [commandFromHelp(helpOf([first, second])), words.slice(2)];
}

async function answerFor(program: string, before: readonly string[], typed: string): Promise<Answer> {
  if (program === "etcdctl" || program === "etcdutl")
    return inTree(program === "etcdctl" ? ctlTree : utlTree, before, typed);
  if (before.length === 0 && !typed.startsWith("-")) return firstWords;
  if (before[0] !== "help") return inTree(...treeOf(before), typed);
  return before.length === 1
    ? [...firstWords.slice(0, -2), { word: "compatibility" }]
    : answerFor(program, before.slice(1), typed);
}

/**
 * Prints completions. The arguments depend on the mode:
 * - `__complete`: the words typed so far. The last word is completed.
 * - `__completeLine`: the raw command line, and optionally the trailing text that the shell will replace.
 */
export async function runComplete(program: string, [mode, ...given]: readonly string[]): Promise<never> {
  const raw = mode === "__completeLine" ? splitLine(given[0] ?? "") : undefined;
  const words = raw?.words.slice(1) ?? given;
  const typed = words.at(-1) ?? "";
  const before = words.slice(0, -1).map((word) => expanded(word, process.env));
  // A line with a mistake, or a cluster that does not answer, just has no completions.
  const answer = await answerFor(program, before, typed).catch((): Answer => []);
  const isPlain = (text: string) => harmless(text) === text && !/[\t\n]/.test(text);
  const fitting =
    answer === "file" ? [] : answer.filter(({ word }) => word.startsWith(typed) && isPlain(word));
  const lines = fitting.map(({ word, description }) => {
    if (raw !== undefined) return (given[1] ?? typed) + quoted(word.slice(typed.length), raw.openQuote);
    return description && isPlain(description) ? `${word}\t${description}` : word;
  });
  printLines([...lines, answer === "file" ? ":0" : fitting.some(({ goesOn }) => goesOn) ? ":6" : ":4"]);
  return process.exit(0);
}
