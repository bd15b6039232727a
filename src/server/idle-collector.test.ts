import { expect, test } from "bun:test";
import { startIdleCollector } from "./idle-collector";

/**
 * Counts the garbage collections. Each element is the processor time that the event loop
 * used in one interval of 100 ms.
 */
function collectionsAfter(
  cpuOfLooks: readonly number[],
  only?: "full",
  heapAt = (_at: number) => 100,
): number[] {
  let cpuMs = 100;
  let look = (): void => {};
  const collectedAt: number[] = [];
  let at = 0;
  startIdleCollector({
    cpuMs: () => cpuMs,
    heapBytes: () => heapAt(at),
    collect: (scope) => void (scope === (only ?? scope) && collectedAt.push(at)),
    every: (_intervalMs, work) => {
      look = work;
      return () => {};
    },
  });
  for (const used of cpuOfLooks) {
    at++;
    cpuMs += used;
    look();
  }
  return collectedAt;
}

const load = Array.from({ length: 15 }, () => 90);

test("two collections follow a load, and no more run until the next load", () => {
  const rest = Array.from({ length: 20 }, () => 5);
  expect(collectionsAfter([...load, ...rest])).toEqual([18, 26]);
  expect(collectionsAfter([...load, ...rest, ...load, ...rest])).toEqual([18, 26, 53, 61]);
});

test("the second collection is skipped if work arrives in between", () => {
  expect(collectionsAfter([...load, 5, 5, 5, 5, 90, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5, 5])).toEqual([18]);
});

test("nothing is collected under load, in a short pause, or after little work", () => {
  expect(collectionsAfter(Array.from({ length: 50 }, () => 90))).toEqual([]);
  expect(collectionsAfter([...load, 5, 5, 90, 5, 5, 90])).toEqual([]);
  expect(collectionsAfter([...load.slice(0, 2), 5, 5, 5, 5, 5, 5, 5, 5])).toEqual([]);
});

test("a steady light load is not interrupted by collections", () => {
  expect(collectionsAfter(Array.from({ length: 3_000 }, (_, at) => (at % 50 === 0 ? 30 : 12)))).toEqual([]);
});

test("a full collection runs only after a load that grew the heap, and only when idle", () => {
  const grownOnce = (at: number) => (at < 10 ? 100 : 200);
  const twice = (restMs: number) => [1, 2].flatMap(() => [...load, ...Array<number>(40).fill(restMs)]);
  expect(collectionsAfter(twice(5), "full")).toEqual([]);
  expect(collectionsAfter(twice(5), "full", grownOnce)).toEqual([26]);
  expect(collectionsAfter(twice(5), "full", (at) => at)).toEqual([26, 81]);
  expect(collectionsAfter(twice(5), "full", (at) => (at < 10 ? 100 : 115))).toEqual([26]);
  expect(collectionsAfter(twice(15), "full", grownOnce)).toEqual([]);
});
