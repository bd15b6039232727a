import { expect, test } from "bun:test";
import { editDistance, nearestName } from "./nearest";

test("the distance counts insertions, deletions, replacements and swaps", () => {
  expect(editDistance("", "abc")).toBe(3);
  expect(editDistance("election", "elction")).toBe(1);
  expect(editDistance("name", "nmae")).toBe(1);
  expect(editDistance("kitten", "sitting")).toBe(3);
});

test("what is too far away is no suggestion", () => {
  expect(nearestName("zzzzzzzz", ["name", "data-dir"])).toBeUndefined();
  expect(nearestName("data_dir", ["name", "data-dir"])).toBe("data-dir");
});
