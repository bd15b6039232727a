import { expect, test } from "bun:test";
import { SyncOverlap } from "./sync-overlap";

/** Runs syncs under constant load, and returns the share that overlapped. */
function share(overlap: SyncOverlap, aloneMs: number, overlappingMs: number, writeMs = 0): number {
  const syncs = 50_000;
  let count = 0;
  for (let i = 0; i < syncs; i++) {
    const isAllowed = overlap.allows(0, 0);
    if (isAllowed) {
      count++;
      overlap.written(writeMs);
    }
    overlap.synced(isAllowed ? overlappingMs : aloneMs, isAllowed);
  }
  return count / syncs;
}

test("syncs overlap on a slow disk that serves them in parallel, unless it hangs or much data waits", () => {
  const overlap = new SyncOverlap();
  expect(share(overlap, 5, 6)).toBeGreaterThan(0.995);
  expect(overlap.allows(5, 0)).toBe(true);
  expect(overlap.allows(100, 0)).toBe(false);
  expect([overlap.allows(5, 1e6), overlap.allows(5, 0)]).toEqual([false, false]);
  expect(share(overlap, 5, 6)).toBeGreaterThan(0.995);
});

test("syncs do not overlap on a fast disk, and rarely if that slows syncs or blocks writes", () => {
  expect(share(new SyncOverlap(), 0.5, 0.5)).toBe(0);
  expect(share(new SyncOverlap(), 5, 8)).toBeLessThan(0.005);
  expect(share(new SyncOverlap(), 5, 5, 2)).toBeLessThan(0.005);
});

test("the decision follows a disk that changes", () => {
  const overlap = new SyncOverlap();
  share(overlap, 5, 20);
  expect(share(overlap, 20, 20)).toBeGreaterThan(0.6);
  expect(share(overlap, 5, 20)).toBeLessThan(0.4);
});
