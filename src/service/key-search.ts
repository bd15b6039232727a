/** Parses search text into a key filter. */
import { fromBinaryString, toBinaryString, utf8Text } from "../bytes";
import type { KeyFilter } from "../state/mvcc/scans";

export interface SearchText {
  /** A binary string. All its words must occur, in any order. Words in double quotes count as one. */
  readonly text: string;
  /** Whether a word may also be in the value. */
  readonly inValues: boolean;
  readonly matchCase: boolean;
}

export function wordsOf({ text }: SearchText): string[] {
  return [...text.matchAll(/"([^"]+)"(?= |$)|[^ ]+/g)].map(([whole, phrase]) => phrase ?? whole);
}

const escaped = (binary: string): string =>
  binary.replace(/[^a-z\d]/gi, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`);

/**
 * One pattern for each word, to be tried on binary strings. Each letter is spelled in both its cases, so
 * nothing has to be decoded, and text is found within protobuf too.
 */
export function patternsOf(search: SearchText): RegExp[] {
  return wordsOf(search).map((word) => {
    const letters = search.matchCase ? undefined : utf8Text(fromBinaryString(word));
    if (letters === undefined) return new RegExp(escaped(word));
    const choices = [...letters].map((letter) => {
      const cases = [...new Set([letter, letter.toLowerCase(), letter.toUpperCase()])].filter(
        (one) => one.length === letter.length,
      );
      const spelled = cases.map((one) => escaped(toBinaryString(Buffer.from(one))));
      return letter < "\x80" ? `[${spelled.join("")}]` : `(?:${spelled.join("|")})`;
    });
    return new RegExp(choices.join(""));
  });
}

export function filterOf(search: SearchText | undefined): KeyFilter | undefined {
  if (search === undefined) return undefined;
  const patterns = patternsOf(search);
  return (key, read) => {
    let value: string | undefined;
    for (const pattern of patterns) {
      if (pattern.test(key)) continue;
      if (!search.inValues || !pattern.test((value ??= toBinaryString(read())))) return false;
    }
    return true;
  };
}
