/** Tests the simulator: a repeated run is identical, and a few seeds pass. `bun run sim` runs many. */
import { expect, test } from "bun:test";
import { byLevel } from "../tools/level";
import { failures, runInOrder } from "./batch";

test("the same seed gives the same trace, and a different seed a different one", async () => {
  const seconds = byLevel({ quick: 1, ci: 4 });
  const [first, second, other] = await runInOrder([7, 7, 8].map((seed) => ({ seed, seconds })));
  expect(first!.violation).toBeUndefined();
  expect(second).toEqual(first);
  expect(other!.violation).toBeUndefined();
  expect(other!.traceHash).not.toBe(first!.traceHash);
});

test("a few seeds satisfy every invariant", async () => {
  // `batch.system.test.ts` has the seeds up to 100.
  const seeds = byLevel({ quick: [101], ci: [101, 102], full: [101, 102, 103, 104, 105] });
  const seconds = byLevel({ quick: 5, ci: 30 });
  const results = await runInOrder(seeds.map((seed) => ({ seed, seconds })));
  expect(results.map(({ seed }) => seed)).toEqual(seeds);
  expect(failures(results)).toEqual([]);
});
