/** Help texts and "did you mean", made from a tree of commands. */
import { nearestName } from "../../config/nearest";
import { describedNames, wrap } from "./wrap";
import { quote } from "./go-text";
import { type Command, type CommandLine, type Flag, namesFor } from "./command-line";

function flagRow([name, { type, help, short, fallback, offer }]: [string, Flag]): [string, string] {
  const value = type === "switch" ? "" : ` <${typeof offer === "string" ? offer : type}>`;
  const choices = typeof offer === "object" ? `: ${offer.join(", ")}` : "";
  return [
    `${short === undefined ? "" : `-${short}, `}--${name}${value}`,
    `${help}${choices}${fallback === undefined ? "" : ` (default ${fallback})`}`,
  ];
}

/** The examples of a command. If it has none but has subcommands, the first example of each subcommand is used. */
function examplesOf({ examples, commands }: Command, name: string): string[] {
  if (examples !== undefined) return examples.map((example) => example.replace("%", name));
  if (commands === undefined) return [name];
  return Object.entries(commands).map(([word, below]) => examplesOf(below, `${name} ${word}`)[0]!);
}

export function helpOf(program: string, root: Command, { command, path, flags }: CommandLine): string[] {
  const name = [program, ...path].join(" ");
  const { summary, usage = command.commands && "<command>", details, commands = {} } = command;
  const section = (title: string, lines: string[]) => (lines.length === 0 ? [] : ["", `${title}:`, ...lines]);
  const common = Object.keys(root.flags ?? {});
  const elsewhere = command !== root && common.length > 1 ? common : [];
  return [
    `Usage: ${name} ${usage === undefined ? "" : `${usage} `}[flags]`,
    "",
    ...wrap(
      `${summary[0]!.toUpperCase()}${summary.slice(1)}.${details === undefined ? "" : ` ${details}`}`,
      80,
    ),
    ...section(
      "Commands",
      describedNames(Object.entries(commands).map(([word, below]) => [word, below.summary])),
    ),
    ...section(
      "Flags",
      describedNames([...flags].filter(([word]) => !elsewhere.includes(word)).map(flagRow)),
    ),
    ...section(
      "Examples",
      examplesOf(command, name).map((line) => `  ${line}`),
    ),
    ...(elsewhere.length === 0 ? [] : ["", `Endpoints, TLS, login and output format: ${program} --help`]),
  ];
}

export function unknownCommand(
  program: string,
  { command, path, arguments: [word = ""] }: CommandLine,
): string {
  const name = [program, ...path].join(" ");
  const meant =
    namesFor(command, word).join(" or ") || nearestName(word, Object.keys(command.commands ?? {}));
  return `unknown command ${quote(word)} for "${name}"; ${meant === undefined ? `"${name} --help" lists them` : `did you mean ${meant}?`}`;
}
