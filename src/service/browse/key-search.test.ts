import { expect, spyOn, test } from "bun:test";
import * as fc from "fast-check";
import { toBinaryString } from "../../base/bytes";
import { automatonOf, filterOf, type SearchText, spelledWords } from "./key-search";

/** The model: one regular expression for each word. */
function patternsOf(search: SearchText): RegExp[] {
  const sourceOf = (spellings: readonly string[]) =>
    `(?:${spellings.map((one) => RegExp.escape(one)).join("|")})`;
  return spelledWords(search).map((letters) => new RegExp(letters.map(sourceOf).join("")));
}

const textOf = (minLength: number) =>
  fc
    .array(fc.constantFrom("a", "A", "b", "ö", "Ö", "ſ", "s", "S", " "), { minLength, maxLength: 40 })
    .map((letters) => toBinaryString(Buffer.from(letters.join(""))));

test("a long search finds the same values as its regular expressions", async () => {
  const outcomes = new Set<boolean>();
  await fc.assert(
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

test("words are found in the key or the value, at the offsets of their regular expressions", async () => {
  await fc.assert(
    fc.property(
      textOf(0),
      textOf(0),
      textOf(0),
      fc.nat(12),
      fc.boolean(),
      fc.boolean(),
      (whole, key, other, length, matchCase, inValues) => {
        // The cut may split a letter, which makes its word binary.
        const search = { text: whole.slice(0, length), inValues, matchCase };
        const value = other + whole.slice(2).replaceAll("a", "A");
        const patterns = patternsOf(search);
        expect(filterOf(search)!(key, () => Buffer.from(value, "latin1"))).toBe(
          patterns.every((pattern) => pattern.test(key) || (inValues && pattern.test(value))),
        );
        const matches = patterns.map((pattern) => pattern.exec(value)).filter((match) => match !== null);
        expect(automatonOf(search).matchesIn(value)).toEqual(
          matches.map(({ index, 0: hit }) => ({ start: index, end: index + hit.length })),
        );
      },
    ),
    { numRuns: 500 },
  );
});

test("a long word is not matched by a long regular expression, whose worst case would block the event loop", () => {
  const filter = filterOf({ text: "a".repeat(256), inValues: false, matchCase: false })!;
  using tested = spyOn(RegExp.prototype, "test");
  expect(filter(`${"a".repeat(255)}-`, () => new Uint8Array(0))).toBe(false);
  expect(tested.mock.contexts.filter((pattern) => String(pattern).length > 100)).toEqual([]);
});
