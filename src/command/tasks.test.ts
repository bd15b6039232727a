import { expect, test } from "bun:test";
import { type CommandName, loadCommand } from "./commands";
import { splitLine } from "./completion/shell-words";
import { CommandLine } from "./framework/command-line";
import { runCaptured } from "./framework/test-support";
import { generalHelp, serverFlags } from "./help";
import { tasks } from "./tasks";

async function helpOf(line: string): Promise<string> {
  const [, name, ...words] = line.split(" ") as [string, CommandName | "server", ...string[]];
  if (name === "server") return serverFlags()[words[0]!.slice(2)]!.help;
  return (await runCaptured(`keelson ${name}`, await loadCommand(name), [...words, "--help"], {})).out;
}

test.each([...tasks])("$goal: the recommended command parses, and all help names it", async (task) => {
  const [, name, ...words] = splitLine(task.command).words.filter(Boolean);
  const line = new CommandLine(await loadCommand(name as CommandName), words).finished();
  expect([typeof line.command.run, line.hasUnknownCommand]).toEqual(["function", false]);
  expect(generalHelp()).toContain(`  ${task.command}  `);
  for (const alternative of Object.keys(task.alternatives))
    expect(await helpOf(alternative)).toContain(task.command);
});
