import { expect, test } from "bun:test";
import { JsonTokens } from "./json-tokens";

function tokensOf(text: string): string[] {
  const tokens = new JsonTokens(Buffer.from(`padding${text}`).subarray("padding".length));
  const found: string[] = [];
  while (tokens.next() !== "end") found.push(`${tokens.line} ${tokens.token} ${tokens.text()}`);
  return found;
}

test("tokens have their kind, line and text", () => {
  expect(tokensOf('{"é]\\"\\\\":\r\n\t[-1.5e3,null]}')).toEqual([
    "1 { {",
    '1 string "é]\\"\\\\"',
    "1 : :",
    "2 [ [",
    "2 word -1.5e3",
    "2 , ,",
    "2 word null",
    "2 ] ]",
    "2 } }",
  ]);
});

test("an unclosed string ends with its line, and invalid input still gives tokens", () => {
  expect(tokensOf('"a\\"\n\fnaïve"b" "')).toEqual([
    '1 unclosed-string "a\\"',
    "2 invalid-space \f",
    "2 word naïve",
    '2 string "b"',
    '2 unclosed-string "',
  ]);
});
