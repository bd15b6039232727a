import { describe, expect, test } from "bun:test";
import * as fc from "fast-check";
import { jsonFault } from "../base/text/json-fault";

describe("the position of a JSON syntax error", () => {
  test.each([
    ['{\n "a": 1,\n}', 3, "trailing comma before }"],
    ["[1, 2,]", 1, "trailing comma before ]"],
    ['{"a": 1\n "b": 2}', 2, 'missing comma before "'],
    ["[1 2]", 1, "missing comma before 2"],
    ["{a: 1}", 1, "property name in double quotes, found a"],
    ["{'a': 1}", 1, "single quotes"],
    ["{\u201ca\u201d: 1}", 1, "typographic quotes"],
    ['{\u00a0"a": 1}', 1, "whitespace character (U+00A0)"],
    ['{"a" 1}', 1, "missing colon"],
    ['{"a": }', 1, "} is not a valid JSON value"],
    ['{"a": True}', 1, "True must be lowercase: true"],
    ['{"a": 1.}', 1, "1. is not a valid JSON number"],
    ['{"a": 01}', 1, "01 is not a valid JSON number"],
    ['{"a": NaN}', 1, "NaN is not a valid JSON value"],
    ['{"a": 1} // why', 1, "unexpected // after the end"],
    ['{\n// why\n"a": 1}', 2, "unexpected comment"],
    ['{"a":\n"C:\\users"}', 2, "\\u is not a valid escape"],
    ['{"a": "two\nlines"}', 1, "unterminated string"],
    ['{"a": "a\ttab"}', 1, "control character (U+0009)"],
    ['{"a": [1,\n2', 2, "the [ on line 1 is never closed"],
    ['{"a": 1}\n{"b": 2}', 2, "unexpected { after the end"],
    ["", 1, "the input is empty"],
    ["\0\0", 1, "control character (U+0000)"],
  ])("%j", (text, line, cause) => {
    expect(() => JSON.parse(text) as unknown).toThrow();
    expect(jsonFault(text)).toMatchObject({ line, cause: expect.stringContaining(cause) as string });
  });

  test("is reported exactly when JSON.parse fails", async () => {
    const refuses = (text: string): boolean => {
      try {
        JSON.parse(text);
        return false;
      } catch {
        return true;
      }
    };
    const bent = fc
      .tuple(
        fc.json(),
        fc.nat(),
        fc.constantFrom("", ",", '"', "{", "]", ":", "\\", "0", "-", "e", " ", "\n", "t"),
      )
      .map(([text, at, put]) => {
        const place = at % (text.length + 1);
        return text.slice(0, place) + put + text.slice(place + (at % 2));
      });
    await fc.assert(
      fc.property(fc.oneof(fc.json(), bent), (text) => {
        expect([text, jsonFault(text) !== undefined]).toEqual([text, refuses(text)]);
      }),
      { numRuns: 3_000 },
    );
  });
});
