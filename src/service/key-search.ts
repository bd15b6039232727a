/** Parses search text into a key filter. */
import { fromBinaryString, toBinaryString, utf8Text } from "../bytes";
import type { KeyFilter } from "../state/mvcc/scans";

export interface SearchText {
  /**
   * The search text, as a binary string. All words must occur, in any order. A quoted phrase counts as one
   * word.
   */
  readonly text: string;
  /** Whether values are searched as well as keys. */
  readonly inValues: boolean;
  readonly matchCase: boolean;
}

export function wordsOf({ text }: SearchText): string[] {
  return [...text.matchAll(/"([^"]+)"(?= |$)|[^ ]+/g)].map(([whole, phrase]) => phrase ?? whole);
}

const escaped = (binary: string): string =>
  binary.replace(/[^a-z\d]/gi, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`);

/**
 * Builds one regular expression per search word, for matching raw bytes. To ignore case, it lists the UTF-8
 * bytes of both cases of each letter. So values need no decoding, and text inside binary values is found too.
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
