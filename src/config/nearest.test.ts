import { expect, test } from "bun:test";
import { editDistance, nearestName } from "./nearest";

test("the edit distance counts insertions, deletions, substitutions and transpositions", () => {
  expect(editDistance("", "abc")).toBe(3);
  expect(editDistance("election", "elction")).toBe(1);
  expect(editDistance("name", "nmae")).toBe(1);
  expect(editDistance("kitten", "sitting")).toBe(3);
});

test("a distant name is not suggested", () => {
  expect(nearestName("zzzzzzzz", ["name", "data-dir"])).toBeUndefined();
  expect(nearestName("data_dir", ["name", "data-dir"])).toBe("data-dir");
});
