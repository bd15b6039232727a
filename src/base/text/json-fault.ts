/**
 * Finds the first error in a text that is not valid JSON (RFC
 * 8259). Describes it for people who write JSON by hand.
 */
import { codePointOf } from "./format";
import { JsonTokens } from "./json-tokens";

export interface JsonFault {
  /** Line number, from 1. */
  readonly line: number;
  /** Where the offending token starts in its line, in UTF-16 code units from 1. */
  readonly column: number;
  /** What is wrong and, if that is not obvious, how to correct it. */
  readonly cause: string;
}

const number = /^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?(?![\w.+-])/;
const literals = ["true", "false", "null"];
/** Matches a valid escape, or else the single character that is not allowed in a string. */
// oxlint-disable-next-line no-control-regex
const escapeOrFault = /\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4})|[\\\u0000-\u001f]/g;
const closing = { "{": "}", "[": "]" } as const;

/** The first error in a text, which may be given in UTF-8. Undefined when none is found. */
export function jsonFault(text: string | Uint8Array): JsonFault | undefined {
  const tokens = new JsonTokens(typeof text === "string" ? Buffer.from(text) : text);
  const cause = firstFault(tokens);
  if (cause === undefined) return undefined;
  const before = tokens.bytes.subarray(0, tokens.start);
  const column = before.toString("utf8", before.lastIndexOf("\n") + 1).length + 1;
  return { line: tokens.line, column, cause };
}

/** Stops at the token that is wrong, and returns why. */
function firstFault(tokens: JsonTokens): string | undefined {
  const open: { readonly bracket: "{" | "["; readonly line: number }[] = [];
  let before: "start" | "value" | "name" | "colon" | "comma" = "start";
  for (;;) {
    const token = tokens.next();
    const inner = open.at(-1);
    if (inner === undefined && before === "value")
      return token === "end" ? undefined : `unexpected ${shown(tokens)} after the end of the JSON value`;
    if (token === "end") {
      if (inner === undefined) return "the input is empty";
      return `the ${inner.bracket} on line ${inner.line} is never closed; the input may be truncated`;
    }
    const isString = token === "string" || token === "unclosed-string";
    let fault: string | undefined;
    if (before === "name") {
      if (token !== ":") return "missing colon after a property name";
      before = "colon";
    } else if (inner !== undefined && token === closing[inner.bracket] && before !== "colon") {
      if (before === "comma") return `trailing comma before ${token}`;
      open.pop();
      before = "value";
    } else if (before === "value") {
      if (token !== ",") return `missing comma before ${shown(tokens)}`;
      before = "comma";
    } else if (inner?.bracket === "{" && before !== "colon") {
      if (!isString)
        return (
          lookalikeFault(tokens.text()[0]!) ??
          `expected a property name in double quotes, found ${shown(tokens)}`
        );
      fault = stringFault(tokens);
      before = "name";
    } else if (token === "{" || token === "[") {
      open.push({ bracket: token, line: tokens.line });
      before = "start";
    } else {
      fault = isString ? stringFault(tokens) : scalarFault(tokens);
      before = "value";
    }
    if (fault !== undefined) return fault;
  }
}

/** The start of the current token, shortened for an error message. */
function shown(tokens: JsonTokens): string {
  const text = tokens.text();
  const word = /^[^\s"]+/.exec(text)?.[0] ?? text[0]!;
  return word.length > 20 ? `${word.slice(0, 20)}…` : word;
}

/** Explains characters that people or programs often write instead of a quote or a space. */
function lookalikeFault(character: string): string | undefined {
  if (character === "'") return "strings must use double quotes, not single quotes";
  if (/[\u201c-\u201f\u2018-\u201b\u00ab\u00bb]/.test(character))
    return `strings must use straight double quotes ("), not typographic quotes (${character})`;
  if (character === "/" || character === "#") return "unexpected comment; JSON does not allow comments";
  if (/[\s\u200b\u2060\ufeff]/.test(character))
    return `unexpected whitespace character (${codePointOf(character)}); use a regular space`;
  // oxlint-disable-next-line no-control-regex
  if (/[\u0000-\u001f]/.test(character)) return `unexpected control character (${codePointOf(character)})`;
  return undefined;
}

function scalarFault(tokens: JsonTokens): string | undefined {
  const word = shown(tokens);
  const valid = number.exec(tokens.text())?.[0] ?? literals.find((literal) => literal === word);
  if (valid !== undefined) {
    // What follows without a space, such as a comment, is an error of its own.
    tokens.truncate(valid.length);
    return undefined;
  }
  const lower = word.toLowerCase();
  if (literals.includes(lower)) return `${word} must be lowercase: ${lower}`;
  if (/^[-+.\d]/.test(word)) return `${word} is not a valid JSON number; strings require double quotes`;
  return lookalikeFault(word[0]!) ?? `${word} is not a valid JSON value; strings require double quotes`;
}

function stringFault(tokens: JsonTokens): string | undefined {
  const text = tokens.text();
  const unclosed = "unterminated string; write a line break in a string as \\n";
  for (const { 0: found, index } of text.matchAll(escapeOrFault)) {
    if (found === "\r") return unclosed;
    if (found === "\\")
      return `\\${text[index + 1] ?? ""} is not a valid escape sequence; write a backslash as \\\\`;
    if (found.length === 1) return `unescaped control character (${codePointOf(found)}) in a string`;
  }
  return tokens.token === "string" ? undefined : unclosed;
}
