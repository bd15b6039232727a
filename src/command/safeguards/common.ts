/** The flags and output that the commands in this folder share. */
import { printableJson } from "../../base/text/printable-json";
import { formatTime } from "../../base/text/time";
import { wildcardWarning } from "../../base/text/wildcard";
import { bytesOf } from "../framework/byte-text";
import { inGroup } from "../framework/flag";
import { printLines, printPainted } from "../framework/output";
import { writeOutFlag } from "../framework/report";
import { type Column, screenFor, table } from "../framework/screen";
import { remoteFlags } from "../inspect/remote";

export const commonFlags = { ...inGroup("Connection", remoteFlags), "write-out": writeOutFlag };

/** A key or prefix from the command line, as REST's `key64` and `prefix64` expect it. */
export const base64Of = (argument: string): string => bytesOf(argument).toString("base64url");

export const timeOf = (iso: string): string => formatTime(Date.parse(iso));

/** Prints `json` or `lines`, depending on `--write-out`. The caller must have escaped all data in `lines`. */
export function printResult(
  { writeOut }: { readonly writeOut: string },
  json: unknown,
  ...lines: string[]
): void {
  printLines(writeOut === "json" ? [printableJson(json)] : lines);
}

export function printTable<Row>(columns: readonly Column<Row>[], rows: readonly Row[]): void {
  printPainted(`${table(columns, rows, screenFor("table")).join("\n")}\n`);
}

/** Aligns labels and values. Rows without a value are omitted. */
export function factLines(facts: Readonly<Record<string, string | undefined>>): string[] {
  const rows = Object.entries(facts).filter(([, value]) => value !== undefined);
  const width = Math.max(...rows.map(([label]) => label.length));
  return rows.map(([label, value]) => `${`${label}:`.padEnd(width + 2)}${value}`);
}

export function warnOfWildcard(prefix: string, say: (line: string) => void): void {
  const warning = wildcardWarning(prefix);
  if (warning !== undefined) say(warning);
}
