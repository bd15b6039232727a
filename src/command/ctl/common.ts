/** What etcdctl and etcdutl have in common: conventions, flag types and three commands. */
import { parseGoInteger } from "../../base/text/go-integer";
import { parseHistoryPoint, pointHint } from "../../base/domain/history-point";
import { etcdLevel } from "../../base/version";
import { BadValue, custom, type FlagType, text } from "../../config/flag-types";
import type { Command, CommandLine, Conventions } from "../framework/command-line";
import { flag } from "../framework/flag";
import { parseInteger } from "../framework/go-text";
import { badArguments, errorText, exit } from "./failure";
import { formats, Printer } from "./printer";

export const etcdConventions: Partial<Conventions> = {
  syntax: "etcdctl",
  usageExitCode: exit.error,
  ignoredOutputErrors: "none",
  errorText,
};

const goInteger = (kind: "Int" | "Uint"): FlagType<bigint> =>
  custom("number", (digits) => parseInteger(digits, 0, kind, (problem) => new BadValue(problem)));
export const int64 = goInteger("Int");
export const uint64 = goInteger("Uint");

function revisionOrPoint(): FlagType<bigint | string> {
  return custom("point", (given) => {
    const isNumber = /^(?:[+-]?\d+|\s*)$/.test(given) || parseGoInteger(given) !== undefined;
    if (isNumber) return int64.parse(given);
    if (parseHistoryPoint(given, Date.now())) return given;
    throw new BadValue(`expected ${pointHint}`);
  });
}

/** The type of `--rev`. `inSession` replaces a time or a moment's name with its revision. */
export const readPoint = revisionOrPoint();
/** Like {@link readPoint}, for the start of a stream. A time or a moment resolves to the revision after it. */
export const startPoint = revisionOrPoint();

/** The value of `--rev`. The input lines of `txn` and `watch -i` are not resolved, and accept only numbers. */
export function revisionFlagOf(line: CommandLine): bigint {
  if (/^-?\d*$/.test(line.text("rev"))) return line.number("rev");
  throw badArguments("--rev must be a revision number when requests are read from standard input");
}

/** Accepts any text, because an unknown format has its own exit code. */
export const writeOutFlag = flag(text, "output format", { short: "w", fallback: "simple", offer: formats });

export function completionCommand(program: string): Command {
  return {
    summary: "print the completion script for a shell",
    usage: "<shell>",
    offers: [["bash", "zsh", "fish", "powershell"]],
    examples: ["source <(% bash)", "% fish | source"],
    conventions: etcdConventions,
    run: async ({ line, isLink }) =>
      (await import("../completion/scripts")).printScript(isLink ? program : "keelson", line.arguments),
  };
}

export function commonCommands(original: "etcdctl" | "etcdutl"): Record<string, Command> {
  const api = etcdLevel.slice(0, etcdLevel.lastIndexOf("."));
  return {
    version: {
      summary: `print the ${original} version that this program is compatible with`,
      run: ({ line, isLink }) =>
        new Printer(line, isLink).tell([`${original} version: ${etcdLevel}`, `API version: ${api}`], {
          version: etcdLevel,
          api,
        }),
    },
    completion: completionCommand(original),
    help: { summary: "show help for a command", usage: "[command]", examples: ["% snapshot"] },
  };
}
