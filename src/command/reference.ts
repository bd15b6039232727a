/** Generates the manual's reference pages from the tables of commands and flags. `npm run generate` runs this file. */
import { code, generatedMark, pageOf, pagePath, prose, table } from "../base/text/reference-page";
import { commandNames, commands, links, loadCommand } from "./commands";
import type { Command } from "./framework/command-line";
import type { Flags } from "./framework/flag";
import { descriptionOf, examplesOf, flagGroupsOf, flagRow, usageOf } from "./framework/help";
import { etcdFlagsByStatus, renamedFlags, serverFlags } from "./help";
import { remoteFlags } from "./inspect/remote";
import { recommendationFor, tasks } from "./tasks";

const block = (lines: readonly string[]): string => ["```text", ...lines, "```"].join("\n");

function flagTables(flags: Flags, heading: (title: string) => string[]): string[] {
  return flagGroupsOf(Object.entries(flags)).flatMap(([title, members]) => [
    ...heading(title),
    table(
      ["Flag", "Description"],
      members.map(flagRow).map(([head, text]) => [code(head), prose(text)]),
    ),
  ]);
}

const { "write-out": _format, ...sharedFlags } = remoteFlags;

/** The flags of a command, with a link in place of those that it shares with most others. */
function ownFlagTables(flags: Flags): string[] {
  const shared = Object.entries<Flags[string]>(sharedFlags);
  const same = new Set(shared.filter(([name, { help }]) => flags[name]?.help === help).map(([name]) => name));
  const tables = (own: Flags) => flagTables(own, (title) => (title === "Flags" ? [] : [`${title}:`]));
  if (!same.has("cacert")) return tables(flags);
  const missing = shared.filter(([name]) => !(name in flags)).map(([name]) => code(`--${name}`));
  return [
    ...tables(Object.fromEntries(Object.entries(flags).filter(([name]) => !same.has(name)))),
    `Accepts the [connection flags](#connection-flags)${missing.length === 0 ? "" : `, except ${missing.join(", ")}`}.`,
  ];
}

/** The section of a command, followed by those of its subcommands. Inherited flags are not repeated. */
function sectionsOf(name: string, command: Command, level = "##"): string[] {
  const { flags = {}, notes, examples, commands: below = {} } = command;
  return [
    `${level} ${name}`,
    [prose(descriptionOf(command)), ...recommendationFor(name)].join(" "),
    `Usage: ${code(usageOf(name, command))}`,
    ...ownFlagTables(flags),
    ...(notes === undefined ? [] : [block([notes])]),
    ...(examples === undefined ? [] : [block(examplesOf(command, name))]),
    ...Object.entries(below).flatMap(([word, one]) => sectionsOf(`${name} ${word}`, one, "###")),
  ];
}

async function commandsPage(): Promise<string[]> {
  const sections = await Promise.all(
    commandNames.map(async (name) => sectionsOf(`keelson ${name}`, await loadCommand(name))),
  );
  return [
    "# Command reference",
    generatedMark,
    "This page describes every `keelson` command with its flags and examples. To read the same text in a terminal, run `keelson help COMMAND`. Subcommands inherit the flags of their parent command. The flags for running a member are listed in [Server flags](flags.md).",
    "## Common tasks",
    table(
      ["To", "Recommended command", "Alternatives"],
      tasks.map(({ goal, command, alternatives }) => [
        goal,
        code(command),
        Object.entries(alternatives)
          .map(([name, use]) => `${code(name)} ${use}`)
          .join("; "),
      ]),
    ),
    "## All commands",
    table(
      ["Command", "Description"],
      commandNames.map((name) => [`[${code(name)}](#keelson-${name})`, commands[name].summary]),
    ),
    "## Connection flags",
    "Commands that connect to a cluster share these flags. `keelson ctl` has its own, which follow etcdctl.",
    ...flagTables(sharedFlags, () => []),
    ...sections.flat(),
    ...sectionsOf("etcdutl", await links.etcdutl()),
  ];
}

function flagsPage(): string[] {
  const byReason = (status: "ignored" | "refused") =>
    table(
      ["Flags", "Reason"],
      etcdFlagsByStatus(status).map(([reason, names]) => [names.map(code).join(", "), prose(reason)]),
    );
  return [
    "# Server flags",
    generatedMark,
    "This page lists the flags for running a member. To read the same list in a terminal, run `keelson server --help`. You can also set each flag with an environment variable or in a [configuration file](configuration.md). For the accepted formats of durations and sizes, see [Command line](command-line.md#times-durations-and-sizes).",
    ...flagTables(serverFlags(), (title) => [`## ${title === "Flags" ? "General" : title}`]),
    "## Ignored flags",
    "These etcd flags are accepted with a warning and have no effect.",
    byReason("ignored"),
    "## Unsupported flags",
    "These etcd flags cause a startup error if their value enables a feature that Keelson does not support.",
    byReason("refused"),
    "## Deprecated flags",
    "These flags from earlier etcd releases are still accepted, with a warning.",
    table(
      ["Flag", "Replacement"],
      renamedFlags.map(([name, replacement]) => [code(name), prose(replacement)]),
    ),
  ];
}

/** The text of each page by its path, before formatting. */
export async function referencePages(): Promise<[path: string, text: string][]> {
  const pages = { "commands.md": await commandsPage(), "flags.md": flagsPage() };
  return Object.entries(pages).map(([name, parts]) => [pagePath(name), pageOf(parts)]);
}

if (import.meta.main) for (const [path, text] of await referencePages()) await Bun.write(path, text);
