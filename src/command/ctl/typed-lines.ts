/** The lines that `txn` and `watch -i` read from standard input. */
import { textOf } from "../framework/byte-text";
import { readLine } from "../framework/input";
import { Failure } from "../framework/failure";
import { exit } from "./failure";
import { unquote } from "../framework/go-text";

/** Reads the next line of stdin. At EOF, throws a failure with the message `atEnd`. */
export async function nextLine(atEnd: string): Promise<string> {
  const line = await readLine();
  if (line === undefined) throw new Failure(exit.input, atEnd);
  return textOf(line).trim();
}

/** Splits a line at spaces, except within quotes. Go's escape sequences are decoded within double quotes. */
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
