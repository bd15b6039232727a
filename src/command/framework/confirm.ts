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
  outputStream(2).write(`${question} [y/N] `);
  if (!/^y(es)?$/i.test(String((await readLine()) ?? "").trim()))
    throw new Failure(1, "canceled; nothing was changed");
}
