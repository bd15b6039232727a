import { expect, test } from "bun:test";
import { resultText, type Value } from "./output";

const shown = (form: string, ...row: Value[]) =>
  [
    ...resultText(
      form,
      row.map((_, at) => `c${at}`),
      [row],
    ),
  ].join("");

test("CSV output escapes formulas and preserves numbers", () => {
  expect(
    shown("csv", "=1+1", "+a", "-1+1", "@b", " =c", "=a,b", "a=b", "-5", "+1.5", -7).split("\n")[1],
  ).toBe(`'=1+1,'+a,'-1+1,'@b,' =c,"'=a,b",a=b,-5,+1.5,-7`);
});

test("JSON escapes characters that a terminal interprets, and parses to the same text", () => {
  const value = "a\u202eb\u009bc\u2066d\u2028";
  const text = shown("json", value);
  expect(text).toMatch(/^[ -~]+\n$/);
  expect(JSON.parse(text)).toEqual([{ c0: value }]);
});
