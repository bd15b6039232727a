/**
 * Splits a large JSON text into small pieces that the caller can parse one at a time. The text may be a sequence of
 * values, a list, or an object that contains a list (such as an export).
 * Invalid JSON is also returned as a piece, so that the caller's parser reports the error.
 */
import { type JsonToken, JsonTokens } from "../../base/text/json-tokens";

interface Piece {
  /**
   * For `{"kvs": [1, 2]}`, the elements 1 and 2 are each an "item", and the object without them is "around". Any other
   * JSON value is a "value".
   */
  readonly kind: "item" | "around" | "value";
  readonly bytes: Uint8Array;
  /** Number of the line in which the piece begins, starting at 1. */
  readonly line: number;
}

/** In valid JSON, a nested `{` follows one of these. After any other token, a `{` means that a `}` is missing. */
const beforeObject: ReadonlySet<JsonToken> = new Set([",", ":", "["]);
const afterWord: ReadonlySet<JsonToken> = new Set([",", "]", "}", "end"]);

/** Splits JSON text into pieces. `lists` names the properties, such as "kvs", whose arrays are split into elements. */
export function* jsonPieces(bytes: Uint8Array, lists: readonly string[]): Generator<Piece, void> {
  const tokens = new JsonTokens(bytes);
  const listNames = new Set(lists.map((name) => `"${name}"`));
  advance(tokens);
  while (tokens.token !== "end") {
    const { token, start, line } = tokens;
    if (token === "[") {
      yield* items(tokens);
      continue;
    }
    const { end, isAtList } = skipValue(tokens, listNames);
    const head = bytes.subarray(start, end);
    if (!isAtList) {
      yield { kind: "value", line, bytes: head };
      continue;
    }
    const closedAt = yield* items(tokens);
    if (closedAt === undefined) return;
    const tail = bytes.subarray(closedAt, skipToClosingBracket(tokens).end);
    yield { kind: "around", line, bytes: Buffer.concat([head, tail]) };
  }
}

/** Counts the bytes of a JSON text that are not the content of a string. */
export function bytesOutsideStrings(bytes: Uint8Array): number {
  const tokens = new JsonTokens(bytes);
  let count = bytes.length;
  for (let token = tokens.next(); token !== "end"; token = tokens.next())
    if (token === "string" || token === "unclosed-string") count -= tokens.end - tokens.start - 1;
  return count;
}

/** Moves to the next token, and returns where the previous one ended. Any white space may separate pieces. */
function advance(tokens: JsonTokens): number {
  const { end } = tokens;
  while (tokens.next() === "invalid-space");
  return end;
}

/**
 * Yields the elements of the array that starts at the current token, and moves past its `]`. Returns the offset of the
 * `]`, or undefined if it is missing.
 */
function* items(tokens: JsonTokens): Generator<Piece, number | undefined> {
  const { bytes, line: firstLine } = tokens;
  advance(tokens);
  for (;;) {
    const { token, start, line } = tokens;
    if (token === "end") {
      // Yielding a lone "[" makes the caller's JSON parser report that the list is not closed.
      yield { kind: "value", line: firstLine, bytes: Buffer.from("[") };
      return undefined;
    }
    if (token === "," || token === "]") advance(tokens);
    else yield { kind: "item", line, bytes: bytes.subarray(start, skipValue(tokens).end) };
    if (token === "]") return start;
  }
}

interface Skipped {
  /** The offset behind the bytes that belong to the piece. */
  readonly end: number;
  /** True if skipping stopped at the `[` of a property in `listNames`. The `[` is the current token then. */
  readonly isAtList?: true;
}

/** Moves past the value that starts at the current token. */
function skipValue(tokens: JsonTokens, listNames?: ReadonlySet<string>): Skipped {
  const { token } = tokens;
  let end = advance(tokens);
  if (token === "{" || token === "[") return skipToClosingBracket(tokens, listNames);
  if (token === "string" || token === "unclosed-string") return { end };
  while (tokens.start === end && !afterWord.has(tokens.token)) end = advance(tokens);
  return { end };
}

/** Moves past the end of the object or array that contains the current token. */
function skipToClosingBracket(tokens: JsonTokens, listNames?: ReadonlySet<string>): Skipped {
  let depth = 1;
  let before: JsonToken = ",";
  let isListName = false;
  for (;;) {
    const { token, start } = tokens;
    if (token === "[" && before === ":" && isListName) return { end: tokens.end, isAtList: true };
    // After an unexpected `{` a new piece starts, so that the following objects can still be parsed.
    if (token === "end" || (token === "{" && !beforeObject.has(before))) return { end: start };
    if (token === "{" || token === "[") depth++;
    else if (token === "}" || token === "]") depth--;
    if (token !== ":")
      isListName = token === "string" && depth === 1 && listNames?.has(tokens.text()) === true;
    const end = advance(tokens);
    if (depth === 0 || token === "unclosed-string") return { end };
    before = token;
  }
}
