/** Diffs contain both values completely, respect their limits, and show changed line ends. */
import { expect, test } from "bun:test";
import * as fc from "fast-check";
import { type Diff, diffOf } from "./line-diff";

function side(diff: Diff, other: "removed" | "added"): string {
  return diff.lines
    .filter(({ kind }) => kind !== other)
    .map(({ bytes }) => Buffer.from(bytes).toString("latin1"))
    .join("");
}

test("both inputs can be reconstructed from a diff", async () => {
  const line = fc.constantFrom("a\n", "b\n", "c\r\n", "\n", "d\n");
  const text = fc
    .tuple(fc.array(line, { maxLength: 6 }), fc.constantFrom("", "tail"))
    .map(([lines, tail]) => lines.join("") + tail);
  let compared = 0;
  await fc.assert(
    fc.property(text, text, (before, after) => {
      const diff = diffOf(Buffer.from(before), Buffer.from(after));
      if (before === after) {
        expect(diff.removed + diff.added).toBe(0);
        return;
      }
      if (diff.lines.some(({ kind }) => kind === "skipped")) return;
      expect(side(diff, "added")).toBe(before);
      expect(side(diff, "removed")).toBe(after);
      compared++;
    }),
    { numRuns: 500 },
  );
  expect(compared).toBeGreaterThan(250);
});

test("a missing final newline and different line endings count as changes", () => {
  expect(diffOf(Buffer.from("a\n"), Buffer.from("a"))).toMatchObject({ removed: 1, added: 1, hex: false });
  expect(diffOf(Buffer.from("a\r\n"), Buffer.from("a\n"))).toMatchObject({ removed: 1, added: 1 });
});

test("distant unchanged lines are collapsed, and binary values are compared as hex", () => {
  const long = Array.from({ length: 100 }, (_, at) => `line ${at}\n`);
  const changed = long.with(50, "other\n");
  const { lines, removed, added } = diffOf(Buffer.from(long.join("")), Buffer.from(changed.join("")));
  expect({ removed, added, shown: lines.length }).toEqual({ removed: 1, added: 1, shown: 10 });
  expect(lines[0]).toMatchObject({ kind: "skipped", count: 47 });
  expect(diffOf(Buffer.from([0, 1]), Buffer.from([0, 2]))).toMatchObject({ hex: true, removed: 1, added: 1 });
});

test("the search for common lines, whose cost is quadratic, gives up after 200 changed lines", () => {
  const make = (lines: number, line: string): Buffer => Buffer.from(`${line}\n`.repeat(lines));
  expect(diffOf(make(100, "a"), make(100, "b")).coarse).toBe(false);
  expect(diffOf(make(100, "a"), make(101, "b")).coarse).toBe(true);
});

test("large values that have nothing in common get a coarse diff of limited length", () => {
  const make = (salt: number): Buffer =>
    Buffer.from(Array.from({ length: 9_000 }, (_, at) => `${at * salt}x\n`).join(""));
  const diff = diffOf(make(3), make(7));
  expect(diff.coarse).toBe(true);
  expect(diff.lines.length).toBe(2_000);
  expect(diff.cut).toBeGreaterThan(0);
});
