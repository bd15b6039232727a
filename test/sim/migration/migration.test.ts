import { expect, test } from "bun:test";
import { runInOrder } from "../batch";

test("a migration completes under faults, and its seed always has the same trace", async () => {
  const [first, second] = await runInOrder([10, 10].map((seed) => ({ seed, seconds: 6 })));
  expect(first!.violation).toBeUndefined();
  expect(first!.counts["migration: completed"]).toBe(1);
  expect(first!.counts["migration: refused writes"]).toBeGreaterThan(0);
  expect(first!.counts["migration: members compared with the source"]).toBeGreaterThan(0);
  expect(second).toEqual(first);
});
