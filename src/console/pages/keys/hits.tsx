/** @jsxImportSource #console */
/** Marks what a search has found in a key or value. */
import { toBinaryString } from "../../../base/bytes";
import type { WordAutomaton, WordMatch } from "../../../service/browse/word-automaton";
import { Bytes } from "../../components/values";
import type { Html } from "../../html";

const contextBytes = 40;
/** All rows of a list are marked in one step, so only the start of a long key is searched. */
const markedBytesMax = 1024;

/** Returns the first match of each word. The matches are sorted by their start offset. */
function matchesOf(bytes: Uint8Array, words: WordAutomaton | undefined): WordMatch[] {
  return words?.matchesIn(toBinaryString(bytes)).sort((a, b) => a.start - b.start) ?? [];
}

export function Marked({
  of,
  words,
}: {
  readonly of: Uint8Array;
  readonly words: WordAutomaton | undefined;
}): Html {
  const parts: Html[] = [];
  let at = 0;
  for (const { start, end } of matchesOf(of.subarray(0, markedBytesMax), words)) {
    if (start > at) parts.push(<Bytes of={of.subarray(at, start)} excerpt />);
    if (end > at)
      parts.push(
        <mark>
          <Bytes of={of.subarray(Math.max(at, start), end)} excerpt />
        </mark>,
      );
    at = Math.max(at, end);
  }
  return (
    <>
      {parts}
      {at < of.length && <Bytes of={of.subarray(at)} excerpt={at > 0} />}
    </>
  );
}

/**
 * Returns a short excerpt around the first match. The excerpt stops at control bytes, so in a protobuf value it covers
 * roughly one string field.
 */
export function excerptOf(value: Uint8Array, words: WordAutomaton): Html | undefined {
  const [match] = matchesOf(value, words);
  if (match === undefined) return undefined;
  let { start, end } = match;
  while (start > match.start - contextBytes && (value[start - 1] ?? 0) >= 0x20) start--;
  while (end < match.end + contextBytes && (value[end] ?? 0) >= 0x20) end++;
  // In protobuf, the tag byte after a string may look like a letter and end up in the excerpt. So look for the string's
  // length prefix, and trim the excerpt to that string.
  const isProtobuf = toBinaryString(value.subarray(0, 4)) === "k8s\0";
  for (let at = match.start; at >= start; at--) {
    const stringEnd = at + (value[at - 1] ?? 0);
    if (isProtobuf && stringEnd >= match.end && stringEnd <= end) [start, end] = [at, stringEnd];
  }
  while (start < match.start && (value[start]! & 0xc0) === 0x80) start++;
  while (end > match.end && ((value[end] ?? 0) & 0xc0) === 0x80) end--;
  return (
    <span class="short-value excerpt">
      {start > 0 && "…"}
      <Marked of={value.subarray(start, end)} words={words} />
      {end < value.length && "…"}
    </span>
  );
}
