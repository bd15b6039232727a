/** Code shared by `status`, `top`, `doctor` and `sql`. It prints help and one-line errors, and chooses exit codes. */
import { Command, CommanderError, Option } from "commander";
import { messageOf } from "../../base/errors";
import { BadUsage } from "../../config/bad-usage";
import { connectionFlags } from "../connection-flags";
import { safe } from "./screen";

export const exitCodes = { ok: 0, attention: 1, down: 2, usage: 128 } as const;

/** An error that sets its own exit code, overriding the `failedCode` of `runProgram`. */
export class Failure extends Error {
  override readonly name = "Failure";

  constructor(
    message: string,
    readonly exitCode: number,
  ) {
    super(message);
  }
}

export function program(
  name: string,
  description: string,
  details: string,
  forms = ["table", "simple", "json"],
): Command {
  return new Command(`keelson ${name}`)
    .description(description)
    .addOption(
      new Option("-w, --write-out <form>", "default: table on a terminal, simple in a pipe").choices(forms),
    )
    .addHelpText("after", details)
    .exitOverride()
    .configureOutput({ writeErr: () => {} });
}

export function withConnection(command: Command): Command {
  for (const [flags, text] of connectionFlags) command.option(flags, text);
  return command
    .option("--command-timeout <duration>", "time for an answer (default 5s)")
    .option("--token-file <path>", "file with the admin token, as of the server's --admin-token-file");
}

/** Parses the arguments and runs `work` with the output format, such as "table". Returns the exit code. */
export async function runProgram(
  command: Command,
  words: readonly string[],
  failedCode: number,
  work: (form: string) => Promise<number>,
): Promise<number> {
  try {
    command.parse([...words], { from: "user" });
    return await work(
      command.opts<{ writeOut?: string }>().writeOut ?? (process.stdout.isTTY ? "table" : "simple"),
    );
  } catch (error) {
    if (error instanceof CommanderError && error.exitCode === 0) return exitCodes.ok;
    const line = messageOf(error)
      .replace(/^error: /, "")
      .replaceAll(/\s+/g, " ");
    process.stderr.write(`${command.name()}: ${safe(line)}\n`);
    if (error instanceof CommanderError || error instanceof BadUsage) return exitCodes.usage;
    return error instanceof Failure ? error.exitCode : failedCode;
  }
}
