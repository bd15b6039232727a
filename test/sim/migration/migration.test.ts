import { expect, test } from "bun:test";
import { runSeed } from "../simulation";

test("a migration completes under faults, and its seed always has the same trace", async () => {
  const [first, second] = [await runSeed(10, { seconds: 6 }), await runSeed(10, { seconds: 6 })];
  expect(first.violation).toBeUndefined();
  expect(first.counts["migration: completed"]).toBe(1);
  expect(first.counts["migration: refused writes"]).toBeGreaterThan(0);
  expect(first.counts["migration: members compared with the source"]).toBeGreaterThan(0);
  expect(second).toEqual(first);
});
