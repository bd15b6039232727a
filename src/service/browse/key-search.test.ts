import { expect, test } from "bun:test";
import fc from "fast-check";
import { toBinaryString } from "../../base/bytes";
import { filterOf, patternsOf } from "./key-search";

const textOf = (minLength: number) =>
  fc
    .array(fc.constantFrom("a", "A", "b", "ö", "Ö", "ſ", "s", "S", " "), { minLength, maxLength: 40 })
    .map((letters) => toBinaryString(Buffer.from(letters.join(""))));

test("a long search finds the same values as its regular expressions", () => {
  const outcomes = new Set<boolean>();
  fc.assert(
    fc.property(textOf(17), textOf(0), fc.nat(3), fc.boolean(), (text, other, cut, matchCase) => {
      const search = { text, inValues: true, matchCase };
      const value = `${"-".repeat(2_000)}${other}${text.slice(cut).replaceAll("a", "A")}`;
      const expected = patternsOf(search).every((pattern) => pattern.test("ab") || pattern.test(value));
      outcomes.add(expected);
      expect(filterOf(search)!("ab", () => Buffer.from(value, "latin1"))).toBe(expected);
    }),
    { numRuns: 500 },
  );
  expect(outcomes.size).toBe(2);
});
