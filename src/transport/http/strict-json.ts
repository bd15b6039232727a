/** Parses JSON strictly: ambiguous text is refused, with the line and the cause. */
import { BadText, readSavedText } from "../../base/saved-text";
import { utf8Text } from "../../base/bytes";
import { jsonFault } from "./json-fault";
import { Problem } from "./problem";

const depthMax = 64;

/** Says why a text cannot be read as JSON. */
export class BadJson extends Error {
  override readonly name = "BadJson";

  constructor(
    /** Line number, from 1. */
    readonly line: number,
    readonly what: string,
  ) {
    super(`line ${line}: ${what}`);
  }
}

/** Parses a request body. Throws a Problem that says what is wrong with it. */
export function parseJson(bytes: Uint8Array): unknown {
  try {
    return readJson(bytes);
  } catch (error) {
    if (!(error instanceof BadJson)) throw error;
    throw new Problem(
      "bad-body",
      `The body is no JSON that can be taken. Line ${error.line}: ${error.what}.`,
    );
  }
}

/**
 * Parses JSON text, which may have a byte-order mark or be UTF-16. Throws {@link BadJson} when the text is
 * invalid, when an object has a name twice, or when the nesting is too deep.
 */
export function readJson(bytes: Uint8Array): unknown {
  const text = textOf(bytes);
  // Checked before parsing, because the parser takes long for very deep nesting.
  if (nestsDeeper(text, depthMax)) throw new BadJson(1, `it nests more than ${depthMax} deep`);
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    // NUL bytes suggest a file damaged by a power cut or a full disk. `savedText` throws a clearer error for them.
    if (text.includes("\0")) savedText(bytes);
    const { line, cause } = jsonFault(text) ?? { line: 1, cause: String(error) };
    throw new BadJson(line, cause);
  }
  checkNames(text);
  return value;
}

function textOf(bytes: Uint8Array): string {
  const [first = 0x20, second = 0x20] = bytes;
  // In plain UTF-8 JSON, the first byte is ASCII and neither of the first two is NUL. For any other input, `savedText`
  // detects the encoding.
  const plain = first !== 0 && first < 0x80 && second !== 0;
  return (plain ? utf8Text(bytes) : undefined) ?? savedText(bytes);
}

function savedText(bytes: Uint8Array): string {
  try {
    return readSavedText(bytes);
  } catch (error) {
    if (!(error instanceof BadText)) throw error;
    const [, line = "1", cause = error.message] = /^line (\d+) (.*)$/s.exec(error.message) ?? [];
    throw new BadJson(Number(line), `it ${cause}`);
  }
}

/** Whether brackets outside of strings are nested deeper than `most`. The text need not be valid JSON. */
function nestsDeeper(text: string, most: number): boolean {
  let depth = 0;
  for (let at = 0; at < text.length; at++) {
    const character = text[at];
    if (character === '"') at = endOfString(text, at) - 1;
    else if (character === "{" || character === "[") {
      if (++depth > most) return true;
    } else if (character === "}" || character === "]") depth--;
  }
  return false;
}

/**
 * Throws when an object has a name twice, because parsers disagree about which value counts. The text has
 * already passed JSON.parse, so only strings, brackets and colons need to be recognised.
 */
function checkNames(text: string): void {
  const open: (Set<string> | undefined)[] = [];
  let at = 0;
  while (at < text.length) {
    const character = text[at]!;
    if (character === '"') {
      const start = at;
      at = endOfString(text, at);
      const names = open[open.length - 1];
      if (names === undefined) continue;
      let behind = at;
      while (/\s/.test(text[behind] ?? "")) behind++;
      if (text[behind] !== ":") continue;
      const name = JSON.parse(text.slice(start, at)) as string;
      if (names.has(name))
        throw new BadJson(text.slice(0, start).split("\n").length, `${JSON.stringify(name)} is there twice`);
      names.add(name);
      continue;
    }
    if (character === "{") open.push(new Set());
    else if (character === "[") open.push(undefined);
    else if (character === "}" || character === "]") open.pop();
    at++;
  }
}

/** The offset just after the JSON string that begins at `start`. Returns `text.length` if the string is not closed. */
function endOfString(text: string, start: number): number {
  for (let at = text.indexOf('"', start + 1); at !== -1; at = text.indexOf('"', at + 1)) {
    let escapes = 0;
    while (text[at - 1 - escapes] === "\\") escapes++;
    if (escapes % 2 === 0) return at + 1;
  }
  return text.length;
}
