/** @jsxImportSource #console */
import { expect, test } from "bun:test";
import { diffOf } from "../../values/line-diff";
import { DiffView } from "./content";

test.each([
  ["a", "b", false],
  ["", "a", false],
  ["a", "", false],
  ["a\n", "b\n", false],
  ["a", "a\n", true],
  ["a\n", "b", true],
])("from %j to %j, a missing final newline is marked: %p", (before, after, isMarked) => {
  const view = <DiffView of={diffOf(Buffer.from(before), Buffer.from(after))} label="Difference" />;
  expect(view.text.includes("no final newline")).toBe(isMarked);
});
