/**
 * Finds the first error in a text that is not valid JSON (RFC
 * 8259). Describes it for people who write JSON by hand.
 */
import { JsonTokens } from "./json-tokens";

interface JsonFault {
  /** Line number, from 1. */
  readonly line: number;
  /** What is wrong and, if that is not obvious, how to correct it. */
  readonly cause: string;
}

const number = /^-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[eE][+-]?\d+)?(?![\w.+-])/;
const literals = ["true", "false", "null"];
/** Matches a valid escape, or else the single character that is not allowed in a string. */
// oxlint-disable-next-line no-control-regex
const escapeOrFault = /\\(?:["\\/bfnrt]|u[0-9a-fA-F]{4})|[\\\u0000-\u001f]/g;
const closing = { "{": "}", "[": "]" } as const;

/** The first error in a text that JSON.parse refused. Undefined when none is found. */
export function jsonFault(text: string): JsonFault | undefined {
  const tokens = new JsonTokens(Buffer.from(text));
  const cause = firstFault(tokens);
  return cause === undefined ? undefined : { line: tokens.line, cause };
}

/** Stops at the token that is wrong, and returns why. */
function firstFault(tokens: JsonTokens): string | undefined {
  const open: { readonly bracket: "{" | "["; readonly line: number }[] = [];
  let before: "start" | "value" | "name" | "colon" | "comma" = "start";
  for (;;) {
    const token = tokens.next();
    const inner = open.at(-1);
    if (inner === undefined && before === "value")
      return token === "end" ? undefined : `${shown(tokens)} follows behind the end`;
    if (token === "end") {
      if (inner === undefined) return "there is nothing";
      return `the ${inner.bracket} of line ${inner.line} is not closed: it may have been cut off`;
    }
    const isString = token === "string" || token === "unclosed-string";
    let fault: string | undefined;
    if (before === "name") {
      if (token !== ":") return "a colon is missing behind a name";
      before = "colon";
    } else if (inner !== undefined && token === closing[inner.bracket] && before !== "colon") {
      if (before === "comma") return `a comma stands before ${token}: take it out`;
      open.pop();
      before = "value";
    } else if (before === "value") {
      if (token !== ",") return `a comma is missing before ${shown(tokens)}`;
      before = "comma";
    } else if (inner?.bracket === "{" && before !== "colon") {
      if (!isString)
        return lookalikeFault(tokens.text()[0]!) ?? `${shown(tokens)} is no name in double quotes`;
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

function codeOf(character: string): string {
  return `U+${character.codePointAt(0)!.toString(16).toUpperCase().padStart(4, "0")}`;
}

/** Explains characters that people or programs often write instead of a quote or a space. */
function lookalikeFault(character: string): string | undefined {
  if (character === "'") return "text stands in single quotes: JSON has double ones";
  if (/[\u201c-\u201f\u2018-\u201b\u00ab\u00bb]/.test(character))
    return `text stands in typographic quotes (${character}): JSON has "`;
  if (character === "/" || character === "#") return "a comment stands here, which JSON does not have";
  if (/[\s\u200b\u2060\ufeff]/.test(character))
    return `a special space (${codeOf(character)}) stands here: write a plain one, or none`;
  // oxlint-disable-next-line no-control-regex
  if (/[\u0000-\u001f]/.test(character)) return `a control character (${codeOf(character)}) stands here`;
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
  if (literals.includes(lower)) return `${word} is written ${lower}`;
  if (/^[-+.\d]/.test(word)) return `${word} is no number of JSON: write text in double quotes`;
  return lookalikeFault(word[0]!) ?? `${word} is no value: write text in double quotes`;
}

function stringFault(tokens: JsonTokens): string | undefined {
  const text = tokens.text();
  const unclosed = "a text has no closing quote on its line; a line end in it is written \\n";
  for (const { 0: found, index } of text.matchAll(escapeOrFault)) {
    if (found === "\r") return unclosed;
    if (found === "\\") return `\\${text[index + 1] ?? ""} is no escape: a backslash is written \\\\`;
    if (found.length === 1) return `a control character (${codeOf(found)}) stands in a text: escape it`;
  }
  return tokens.token === "string" ? undefined : unclosed;
}
