/** The flags and the prompt of commands that change or delete data. */
import { isatty } from "node:tty";
import { boolean } from "../../config/flag-types";
import { Failure } from "./failure";
import { flag } from "./flag";
import { readLine } from "./input";
import { outputStream } from "./output";

const yesFlag = flag(boolean, "do not prompt for confirmation", { short: "y" });
export const confirmFlags = {
  yes: yesFlag,
  "dry-run": flag(boolean, "show what would change, without changing anything"),
};

/**
 * Prompts on standard error, unless `--yes` was passed. Throws a `Failure` unless the user confirms. Piped input is
 * never a confirmation. The caller must have escaped all data in `question`.
 */
export async function confirm(
  flags: { readonly yes?: boolean | undefined },
  question: string,
): Promise<void> {
  if (flags.yes === true) return;
  if (!isatty(0))
    throw new Failure(
      2,
      "confirmation required, but standard input is not a terminal; pass --yes to proceed",
    );
  await ask(question, readLine);
}

/**
 * Prompts only if standard error is a terminal, so that unattended scripts continue. Piped input is left for the
 * command, as in `put KEY < FILE`.
 */
export async function confirmIfAttended(question: string): Promise<void> {
  if (!isatty(2)) return;
  if (isatty(0)) return ask(question, readLine);
  const { open } = await import("node:fs/promises");
  await using terminal = await open("/dev/tty").catch(() => undefined);
  if (terminal === undefined) return;
  await ask(question, async () => {
    const { buffer, bytesRead } = await terminal.read(Buffer.alloc(4096));
    return buffer.subarray(0, bytesRead);
  });
}

async function ask(question: string, answer: () => Promise<Buffer | undefined>): Promise<void> {
  outputStream(2).write(`${question} [y/N] `);
  if (!/^y(es)?$/i.test(String((await answer()) ?? "").trim()))
    throw new Failure(1, "canceled; nothing was changed");
}
