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

test.each([
  ["undelete", "delete"],
  ["deleted", "delete"],
  ["def", "del"],
  ["cp", "rm"],
  ["move", "remove"],
  ["on", "off"],
  ["new", "now"],
  ["restart", "restore"],
  ["unrevoke-role", "revoke-role"],
  ["no-force-new-cluster", "force-new-cluster"],
  ["safe-no-fsync", "unsafe-no-fsync"],
  ["ro", "root"],
])("%s does not lead to the destructive %s", (typed, candidate) => {
  expect(nearestName(typed, [candidate])).toBeUndefined();
});

test.each([
  ["delte", "delete"],
  ["dle", "del"],
  ["RM", "rm"],
  ["revoke-rol", "revoke-role"],
  ["force_new_clstr", "force-new-cluster"],
  ["unsafe-no-sync", "unsafe-no-fsync"],
])("%s is as destructive as %s, which is suggested", (typed, candidate) => {
  expect(nearestName(typed, [candidate])).toBe(candidate);
});
