import { expect, test } from "bun:test";
import { hourMs } from "../../base/text/duration";
import { snapshotWaitMs } from "./snapshot-pace";

test("a standby that always needs a snapshot settles at one per hour, and a quiet period resets that", () => {
  const timesMs = [0];
  const waitsMs = Array.from({ length: 30 }, () => {
    const waitMs = snapshotWaitMs(timesMs, timesMs.at(-1)!);
    timesMs.push(timesMs.at(-1)! + waitMs);
    return waitMs;
  });
  expect(waitsMs).toEqual([15_000, 60_000, 240_000, 960_000, ...Array.from({ length: 26 }, () => hourMs)]);
  const laterMs = timesMs.at(-1)! + 6 * hourMs;
  expect(snapshotWaitMs([...timesMs, laterMs], laterMs)).toBe(15_000);
});

test("a time from a clock that was far ahead does not block snapshots", () => {
  expect(snapshotWaitMs([1_000 * hourMs], 0)).toBe(0);
});
