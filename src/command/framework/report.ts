/** The flags and output of a command that works for a while, and then reports a list of facts as text or JSON. */
import { bytesOf, written } from "../../base/text/format";
import { boolean, oneOf } from "../../config/flag-types";
import { flag } from "./flag";
import { isTerminal, printLines } from "./output";
import type { ProgressOptions } from "./progress";

export const writeOutFlag = flag(oneOf("text", "json"), "output format", { short: "w", fallback: "text" });
export const reportFlags = {
  "write-out": writeOutFlag,
  "no-progress": flag(boolean, "hide the progress bar"),
};

export interface ReportFlags {
  readonly writeOut: string;
  readonly noProgress: boolean | undefined;
}

export function progressOf(flags: ReportFlags, unit: "bytes" | "keys" = "bytes"): ProgressOptions {
  return { unit, logsLines: true, isHidden: flags.noProgress === true || flags.writeOut === "json" };
}

export function printFacts({ writeOut }: ReportFlags, facts: object): void {
  if (writeOut === "json") return printLines([JSON.stringify(facts)]);
  const width = Math.max(...Object.keys(facts).map((name) => name.length));
  printLines(
    Object.entries(facts).flatMap(([name, value]) => {
      if (value === "" || value === undefined) return [];
      const size = isTerminal(1) && name.endsWith("Bytes") ? ` (${written(bytesOf(Number(value)))})` : "";
      return `${name.padEnd(width)}  ${Array.isArray(value) ? value.join(", ") : String(value)}${size}`;
    }),
  );
}
