/** Help texts and "did you mean", made from the declarations of commands. */
import { nearestName } from "../../config/nearest";
import { isCommandName } from "../commands";
import { recommendationFor } from "../tasks";
import type { Command, CommandLine } from "./command-line";
import type { Flag } from "./flag";
import { quote } from "./go-text";
import { describedNames, wrap } from "./wrap";

export function usageOf(
  name: string,
  { commands, run, usage = commands && (run ? "[command]" : "<command>") }: Command,
): string {
  return `${name} ${usage === undefined ? "" : `${usage} `}[flags]`;
}

export function descriptionOf({ summary = "", details }: Command): string {
  return `${summary.charAt(0).toUpperCase()}${summary.slice(1)}.${details === undefined ? "" : ` ${details}`}`;
}

/** Some defaults are the word "default" itself, which the description may already explain. */
function defaultRemark(fallback: string, help: string): string | undefined {
  if (fallback !== "default") return `default ${fallback}`;
  return help.includes("default") ? undefined : 'defaults to "default"';
}

/** How a flag is written, and its description. */
export function flagRow([name, one]: readonly [string, Flag]): [string, string] {
  const { type, help, short, fallback, variable, isRequired, repeats, offer } = one;
  const value = type.standsAlone ? "" : ` <${typeof offer === "string" ? offer : type.placeholder}>`;
  const choices = typeof offer === "object" ? `: ${offer.join(", ")}` : "";
  const remarks = [
    variable,
    isRequired && "required",
    repeats && "can be repeated",
    fallback && defaultRemark(fallback, help),
  ].filter(Boolean);
  return [
    `${short === undefined ? "" : `-${short}, `}--${name}${value}`,
    `${help}${choices}${remarks.length === 0 ? "" : ` (${remarks.join("; ")})`}`,
  ];
}

/** The flags under their headings. */
export function flagGroupsOf(flags: Iterable<readonly [string, Flag]>) {
  return [...Map.groupBy(flags, ([, { group }]) => group ?? "Flags")];
}

/** The examples of a command. If it has none but has subcommands, the first example of each subcommand is used. */
export function examplesOf({ examples, commands }: Command, name: string): string[] {
  if (examples !== undefined) return examples.map((example) => example.replace("%", name));
  if (commands === undefined) return [name];
  return Object.entries(commands).map(([word, below]) => examplesOf(below, `${name} ${word}`)[0]!);
}

export function helpOf(program: string, root: Command, { command, path, flags }: CommandLine): string[] {
  const name = [program, ...path].join(" ");
  const section = (title: string, lines: string[]) => (lines.length === 0 ? [] : ["", `${title}:`, ...lines]);
  const common = Object.keys(root.flags ?? {});
  const elsewhere = command !== root && common.length > 1 ? common : [];
  const recommendation = recommendationFor(name.replace(/^etcdctl/, "keelson ctl"));
  const subcommands = Object.entries(command.commands ?? {});
  return [
    ...wrap(usageOf(name, command), 73).map((line, at) => (at === 0 ? "Usage:" : "").padEnd(7) + line),
    "",
    ...wrap(descriptionOf(command), 80),
    ...(recommendation.length === 0 ? [] : ["", ...recommendation]),
    ...section("Commands", describedNames(subcommands.map(([word, { summary = "" }]) => [word, summary]))),
    ...flagGroupsOf([...flags].filter(([word]) => !elsewhere.includes(word))).flatMap(([title, members]) =>
      section(title, describedNames(members.map(flagRow))),
    ),
    ...(command.notes === undefined ? [] : ["", ...command.notes.split("\n")]),
    ...section(
      "Examples",
      examplesOf(command, name).map((line) => `  ${line}`),
    ),
    ...(elsewhere.length === 0 ? [] : ["", `Run "${program} --help" for the global flags.`]),
  ];
}

export function unknownCommand(program: string, line: CommandLine): string {
  const [word = ""] = line.arguments;
  const name = [program, ...line.path].join(" ");
  const isTopLevel = program.startsWith("keelson ") && program !== `keelson ${word}` && isCommandName(word);
  const meant =
    line.subcommandsFor(word).join(" or ") ||
    (nearestName(word, Object.keys(line.command.commands ?? {})) ??
      (isTopLevel ? `"keelson ${word}"` : undefined));
  return `unknown command ${quote(word)} for "${name}"; ${meant === undefined ? `run "${name} --help" for a list of commands` : `did you mean ${meant}?`}`;
}
