/** The lines that `txn` and `watch -i` read from standard input. */
import { textOf } from "../terminal/byte-text";
import { readLine } from "../terminal/input";
import { exit, Failure } from "./failure";
import { unquote } from "./go-text";

/** Fails with `atEnd` when the input is over. */
export async function nextLine(atEnd: string): Promise<string> {
  const line = await readLine();
  if (line === undefined) throw new Failure(exit.input, atEnd);
  return textOf(line).trim();
}

/** Splits at spaces. A word that begins with a quote goes to the closing one; in double quotes, Go's escapes count. */
export function wordsOf(line: string): string[] {
  return [...line.matchAll(/'(?<literal>[^']*)'|(?<quoted>"(?:\\.|[^\\"])*")|(?!['"])[^ \t\f\r]+/gs)].map(
    (found) => {
      const { literal, quoted } = found.groups!;
      const word = quoted === undefined ? (literal ?? found[0]) : unquote(quoted);
      if (word === undefined) throw new Failure(exit.input, "invalid syntax");
      return word;
    },
  );
}
