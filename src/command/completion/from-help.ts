/** Parses a command's --help text for its flags and subcommands, so that completion needs no list of its own. */
import type { Command, Flag, Offer } from "../framework/command-line";

function offerOf(name: string, placeholder: string, description: string): Offer {
  const choices = /choices: ((?:"[^"]*"(?:, )?)+)/.exec(description)?.[1]?.match(/[^", ]+/g);
  if (choices) return choices;
  if (/file|dir|folder|path/i.test(`${name} ${placeholder}`)) return "file";
  return placeholder.includes("|") ? placeholder.split("|") : [];
}

export function commandFromHelp(help: string): Command {
  const flags: Record<string, Flag> = {};
  const commands: Record<string, Command> = {};
  const offers: Offer[] = [];
  let section = "";
  // A deeply indented line continues the one before.
  for (const line of help.replace(/\n {5,}/g, "  ").split("\n")) {
    if (!line.startsWith("  ")) {
      section = line;
      continue;
    }
    const [head = "", ...rest] = line.trim().split(/ {2,}/);
    const description = rest.join(" ");
    const [, short, name, placeholder] = /^(?:-(\w), )?--([\w-]+)(?: <(.*)>)?/.exec(head) ?? [];
    if (name !== undefined)
      flags[name] = {
        type: placeholder === undefined ? "switch" : "text",
        help: description,
        offer: offerOf(name, placeholder ?? "", description),
        ...(short && { short }),
      };
    else if (section === "Commands:") commands[head.split(" ")[0]!] = { summary: description };
    else if (section === "Arguments:") offers.push(offerOf(head, "", description));
  }
  if (offers.length === 0 && /^Usage:.*[<[](?:file|dir|source)/i.test(help)) offers.push("file");
  return { summary: "", flags, offers, ...(Object.keys(commands).length > 0 && { commands }) };
}

/** Runs `keelson <path> --help` as a child process and returns its output. */
export function helpOf(path: readonly string[]): string {
  const program = Bun.main.startsWith("/$bunfs/")
    ? [process.execPath]
    : [process.execPath, ...process.execArgv, Bun.main];
  return Bun.spawnSync([...program, ...path, "--help"], { argv0: "keelson" }).stdout.toString();
}
