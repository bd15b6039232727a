/** Prints the result of a command as text, a table or JSON. */
import { printableJson } from "../base/text/printable-json";
import { formatTime } from "../base/text/time";
import { printLines, printPainted } from "./framework/output";
import { type Column, screenFor, table } from "./framework/screen";

export const timeOf = (iso: string): string => formatTime(Date.parse(iso));

/** Prints `json` or `lines`, depending on `--write-out`. The caller must have escaped all data in `lines`. */
export function printResult(
  { writeOut }: { readonly writeOut: string },
  json: unknown,
  ...lines: string[]
): void {
  printLines(writeOut === "json" ? [printableJson(json)] : lines);
}

/** With `isWhole`, rows are not shortened to fit the terminal, so that names can be copied into other commands. */
export function printTable<Row>(
  columns: readonly Column<Row>[],
  rows: readonly Row[],
  { isWhole = false } = {},
): void {
  const screen = { ...screenFor("table"), ...(isWhole && { columns: Infinity }) };
  printPainted(`${table(columns, rows, screen).join("\n")}\n`);
}
