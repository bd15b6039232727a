/** Parses JSON strictly: ambiguous text is refused, with the line and the cause. */
import { BadText, readSavedText } from "../../base/files/saved-text";
import { utf8Text } from "../../base/bytes";
import { jsonFault } from "../../base/text/json-fault";
import { JsonTokens } from "../../base/text/json-tokens";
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
    throw new Problem("bad-body", `Invalid JSON in the request body at line ${error.line}: ${error.what}.`);
  }
}

/**
 * Parses JSON text, which may have a byte-order mark or be UTF-16. Throws {@link BadJson} when the text is
 * invalid, when an object has a name twice, or when the nesting is too deep.
 */
export function readJson(bytes: Uint8Array): unknown {
  const plain = plainText(bytes);
  const text = plain ?? savedText(bytes);
  const utf8 = plain === undefined ? Buffer.from(text) : bytes;
  // Checked before parsing, because the parser takes long for very deep nesting.
  const writtenNames = countNamesWithinDepth(new JsonTokens(utf8));
  let value: unknown;
  try {
    value = JSON.parse(text);
  } catch (error) {
    // NUL bytes suggest a file damaged by a power cut or a full disk. `savedText` throws a clearer error for them.
    if (text.includes("\0")) savedText(bytes);
    const { line, cause } = jsonFault(utf8) ?? { line: 1, cause: String(error) };
    throw new BadJson(line, cause);
  }
  // The parser keeps only one of two equal names. Counting is much faster than looking for them.
  if (countNames(value) !== writtenNames) checkNames(new JsonTokens(utf8));
  return value;
}

/** Undefined unless the bytes are plain UTF-8 JSON: the first is ASCII, and neither of the first two is NUL. */
function plainText(bytes: Uint8Array): string | undefined {
  const [first = 0x20, second = 0x20] = bytes;
  return first !== 0 && first < 0x80 && second !== 0 ? utf8Text(bytes) : undefined;
}

function savedText(bytes: Uint8Array): string {
  try {
    return readSavedText(bytes);
  } catch (error) {
    if (!(error instanceof BadText)) throw error;
    throw new BadJson(error.line ?? 1, `the input ${error.problem}`);
  }
}

/**
 * Counts the names in all objects of a text, and throws if it nests too deeply. The text need not be valid JSON. The parser
 * stops at an unclosed string, so what follows does not matter.
 */
function countNamesWithinDepth(tokens: JsonTokens): number {
  let depth = 0;
  let names = 0;
  for (let token = tokens.next(); token !== "end" && token !== "unclosed-string"; token = tokens.next()) {
    if (token === ":") names++;
    else if (token === "}" || token === "]") depth--;
    else if ((token === "{" || token === "[") && ++depth > depthMax)
      throw new BadJson(1, `nesting exceeds ${depthMax} levels`);
  }
  return names;
}

/** Counts the names in all objects of a parsed value. */
function countNames(value: unknown): number {
  if (typeof value !== "object" || value === null) return 0;
  const members: unknown[] = Array.isArray(value) ? value : Object.values(value);
  let names = members === value ? 0 : members.length;
  for (const member of members) names += countNames(member);
  return names;
}

/** Throws when an object has a name twice, because parsers disagree about which value counts. The text must be valid JSON. */
function checkNames(tokens: JsonTokens): void {
  const open: (Set<string> | undefined)[] = [];
  for (let before = tokens.token; tokens.next() !== "end"; before = tokens.token) {
    const { token } = tokens;
    if (token === "{" || token === "[") open.push(token === "{" ? new Set() : undefined);
    else if (token === "}" || token === "]") open.pop();
    const names = open.at(-1);
    if (token !== "string" || names === undefined || before === ":") continue;
    const name = JSON.parse(tokens.text()) as string;
    if (names.has(name)) throw new BadJson(tokens.line, `duplicate key ${JSON.stringify(name)}`);
    names.add(name);
  }
}
