/** Compares two values line by line. Values that are not text are compared as rows of a hex dump. */
import { isUtf8 } from "node:buffer";
import { diffArrays } from "diff";
import { hexDump } from "./decoders";

export interface DiffLine {
  readonly kind: "same" | "removed" | "added" | "skipped";
  /**
   * Line numbers in the old and the new value, starting at 1. Undefined when the line is not in that value.
   */
  readonly before?: number;
  readonly after?: number;
  /** The line with its line end. Empty for "skipped". */
  readonly bytes: Uint8Array;
  /** For "skipped": how many equal lines are left out. */
  readonly count?: number;
  /**
   * The range of `bytes` to highlight: the words that differ between a removed line and the added line paired with it.
   */
  readonly marked?: readonly [start: number, end: number];
}

export interface Diff {
  readonly lines: readonly DiffLine[];
  readonly removed: number;
  readonly added: number;
  /** True if either value is not text. The diff then compares the hex dumps of both values. */
  readonly hex: boolean;
  /**
   * True if the values are too different or too large for a line-by-line diff. Everything from the first changed line
   * to the last is then shown as removed and added.
   */
  readonly coarse: boolean;
  /** How many lines were dropped from the end of the diff to stay within `shownLinesMax`. */
  readonly cut: number;
}

/** How many equal lines are shown before and after a change. */
const contextLines = 3;
/** The diff algorithm gives up at this many changed lines, because its cost grows with the square of that number. */
const editsMax = 200;
/** The diff algorithm is skipped if it would have to compare more lines than this, counting both values. */
const comparedLinesMax = 20_000;
const shownLinesMax = 2_000;

function isText(bytes: Uint8Array): boolean {
  return !bytes.includes(0) && isUtf8(bytes);
}

/** Splits bytes into lines as binary strings, including their line ends. */
function linesOf(bytes: Uint8Array): string[] {
  if (bytes.length === 0) return [];
  const lines = Buffer.from(bytes)
    .toString("latin1")
    .split(/(?<=\n)/);
  return lines;
}

/** The difference between two values. */
export function diffOf(before: Uint8Array, after: Uint8Array): Diff {
  const hex = !isText(before) || !isText(after);
  const [left, right] = hex
    ? [hexDump(before), hexDump(after)].map((dump) => linesOf(Buffer.from(dump)))
    : [linesOf(before), linesOf(after)];
  const a = left!;
  const b = right!;
  let start = 0;
  while (start < a.length && start < b.length && a[start] === b[start]) start++;
  let end = 0;
  while (end < a.length - start && end < b.length - start && a.at(-1 - end) === b.at(-1 - end)) end++;
  const middleA = a.slice(start, a.length - end);
  const middleB = b.slice(start, b.length - end);
  const small = middleA.length + middleB.length <= comparedLinesMax;
  const found = small ? diffArrays(middleA, middleB, { maxEditLength: editsMax }) : undefined;
  const parts = found ?? [
    { value: middleA, removed: true, added: false },
    { value: middleB, removed: false, added: true },
  ];
  const all: DiffLine[] = [];
  let lineA = 1;
  let lineB = 1;
  const push = (kind: "same" | "removed" | "added", line: string): void => {
    all.push({
      kind,
      ...(kind === "added" ? {} : { before: lineA++ }),
      ...(kind === "removed" ? {} : { after: lineB++ }),
      bytes: Buffer.from(line, "latin1"),
    });
  };
  for (const line of a.slice(0, start)) push("same", line);
  let removed = 0;
  let added = 0;
  for (const part of parts) {
    const kind = part.removed ? "removed" : part.added ? "added" : "same";
    if (kind === "removed") removed += part.value.length;
    if (kind === "added") added += part.value.length;
    for (const line of part.value) push(kind, line);
  }
  for (const line of a.slice(a.length - end)) push("same", line);
  const folded = fold(all);
  return {
    lines: withMarks(folded.slice(0, shownLinesMax)),
    removed,
    added,
    hex,
    coarse: found === undefined,
    cut: Math.max(0, folded.length - shownLinesMax),
  };
}

/** Leaves out equal lines that are not near a change. */
function fold(lines: readonly DiffLine[]): DiffLine[] {
  const near = new Uint8Array(lines.length);
  lines.forEach(({ kind }, at) => {
    if (kind === "same") return;
    near.fill(1, Math.max(0, at - contextLines), Math.min(lines.length, at + contextLines + 1));
  });
  const folded: DiffLine[] = [];
  let skipped: DiffLine[] = [];
  const flush = (): void => {
    // Do not fold just one line: the note about skipped lines would take as much space as the line itself.
    if (skipped.length === 1) folded.push(...skipped);
    else if (skipped.length > 1) {
      folded.push({ kind: "skipped", bytes: new Uint8Array(0), count: skipped.length });
    }
    skipped = [];
  };
  lines.forEach((line, at) => {
    if (near[at] === 1) {
      flush();
      folded.push(line);
    } else skipped.push(line);
  });
  flush();
  return folded;
}

/** Pairs each removed line with an added line. In both, marks the span from the first changed word to the last. */
function withMarks(lines: DiffLine[]): DiffLine[] {
  const inWord = (byte = 0): boolean => byte >= 0x80 || /\w/.test(String.fromCharCode(byte));
  let removed: number[] = [];
  for (const [at, line] of lines.entries()) {
    if (line.kind === "removed") removed.push(at);
    else if (line.kind !== "added") removed = [];
    const other = line.kind === "added" ? removed.shift() : undefined;
    if (other === undefined) continue;
    const [a, b] = [lines[other]!.bytes, line.bytes];
    const shorter = Math.min(a.length, b.length);
    let [start, end] = [0, 0];
    while (start < shorter && a[start] === b[start]) start++;
    while (start + end < shorter && a.at(-1 - end) === b.at(-1 - end)) end++;
    while (start > 0 && inWord(a[start - 1])) start--;
    while (end > 0 && inWord(a.at(-end))) end--;
    if (start === 0 && end <= 2) continue;
    lines[other] = { ...lines[other]!, marked: [start, a.length - end] };
    lines[at] = { ...line, marked: [start, b.length - end] };
  }
  return lines;
}
