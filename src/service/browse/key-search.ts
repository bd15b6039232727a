/** Parses search text into a key filter. */
import { fromBinaryString, toBinaryString, utf8Text } from "../../base/bytes";
import type { KeyFilter } from "../../state/mvcc/scans";
import { type SpelledWord, WordAutomaton } from "./word-automaton";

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

export const searchBytesMax = 256;

export function wordsOf({ text }: SearchText): string[] {
  return [...text.matchAll(/"([^"]+)"(?= |$)|[^ ]+/g)].map(([whole, phrase]) => phrase ?? whole);
}

const escaped = (binary: string): string =>
  binary.replace(/[^a-z\d]/gi, (byte) => `\\x${byte.charCodeAt(0).toString(16).padStart(2, "0")}`);

/** The executable interprets the prefilter, and its worst case grows with the number of bytes that it matches. */
const prefilterBytesMax = 5;

/**
 * To ignore case, lists the UTF-8 bytes of all cases of each letter. So values need no decoding, and text inside binary
 * values is found too.
 */
export function spelledWords(search: SearchText): SpelledWord[] {
  const words = wordsOf(search).map((word) => ({
    word,
    letters: search.matchCase ? undefined : utf8Text(fromBinaryString(word)),
  }));
  // Letters with the same upper case, such as "s" and "ſ", share their spellings. Sets that merely overlap could make
  // the automaton grow exponentially.
  const spellings = new Map<string, Set<string>>();
  const groupOf = (letter: string): string => {
    const upper = letter.toUpperCase();
    return (upper.length === letter.length ? upper : letter).toLowerCase();
  };
  for (const letter of words.flatMap(({ letters = "" }) => [...letters])) {
    const group = spellings.getOrInsert(groupOf(letter), new Set());
    for (const one of [letter, letter.toLowerCase(), letter.toUpperCase()])
      if (one.length === letter.length) group.add(toBinaryString(Buffer.from(one)));
  }
  return words.map(({ word, letters }) =>
    letters === undefined
      ? [...word].map((byte) => [byte])
      : [...letters].map((letter) => [...spellings.get(groupOf(letter))!]),
  );
}

export function automatonOf(search: SearchText): WordAutomaton {
  return new WordAutomaton(spelledWords(search));
}

/**
 * Matches the end of the longest word. A regular expression skips ordinary text many times faster than the automaton
 * reads it. The end is used because many keys begin alike.
 */
function prefilterOf(words: readonly SpelledWord[]): RegExp {
  const longest = words.reduce((best, word) => (word.length > best.length ? word : best), []);
  const classes: string[] = [];
  for (const spellings of longest.slice(-prefilterBytesMax)) {
    // Alternatives are slow to interpret, so each byte gets a class. That needs spellings of the same length.
    const { length } = spellings[0]!;
    if (spellings.some((spelling) => spelling.length !== length)) break;
    for (let at = 0; at < length; at++)
      classes.push(`[${spellings.map((one) => escaped(one[at]!)).join("")}]`);
  }
  return new RegExp(classes.slice(-prefilterBytesMax).join(""));
}

export function filterOf(search: SearchText | undefined): KeyFilter | undefined {
  if (search === undefined) return undefined;
  const words = spelledWords(search);
  const automaton = new WordAutomaton(words);
  const prefilter = prefilterOf(words);
  return (key, read) => {
    const inKey = prefilter.test(key) ? automaton.endsIn(key) : undefined;
    if (inKey?.includes(0) === false) return true;
    if (!search.inValues) return false;
    const value = toBinaryString(read());
    if (inKey === undefined && !prefilter.test(value)) return false;
    const inValue = automaton.endsIn(value);
    return (inKey ?? automaton.endsIn(key)).every((end, word) => end !== 0 || inValue[word] !== 0);
  };
}
