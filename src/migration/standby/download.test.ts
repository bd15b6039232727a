import { expect, test } from "bun:test";
import { deadlineFor, exceedsAllowance } from "./download";

const space = (sizeBytes: number, usedBytes: number, quotaBytes?: number) => ({
  sizeBytes,
  usedBytes,
  quotaBytes,
});

test.each([
  ["half of the rest of the quota", space(700, 700, 1_000), space(850, 850), false],
  ["more than that", space(700, 700, 1_000), space(851, 851), true],
  ["a second attempt, in a file that the first has enlarged", space(860, 700, 1_000), space(860, 810), false],
  ["what the first attempt was allowed", space(860, 700, 1_000), space(860, 850), true],
  ["free pages of a nearly full file", space(990, 500, 1_000), space(990, 620), false],
  ["a file that grows despite its free pages", space(990, 500, 1_000), space(991, 510), true],
  ["an idle source above its quota", space(1_100, 1_100, 1_000), space(1_100, 1_100), false],
  ["a fifth, if the quota is unknown", space(500, 500), space(600, 600), false],
  ["more than a fifth", space(500, 500), space(601, 601), true],
  ["a quarter of the free pages, if the quota is unknown", space(900, 100), space(900, 300), false],
  ["any growth, if the quota is disabled", space(500, 500, -1), space(1e12, 1e12), false],
])("a download is abandoned only beyond its allowance: %s", (_what, start, now, isExceeded) => {
  expect(exceedsAllowance(start, now)).toBe(isExceeded);
});

test.each([
  ["an idle source", 0, 200],
  ["a source that would be full after 240 ms", 1.25, 180],
  ["a source that grows too fast", 2, undefined],
])("the deadline of a download of 100 ms is before the quota: %s", (_what, growthBytesPerMs, deadlineMs) => {
  expect(deadlineFor(space(700, 700, 1_000), growthBytesPerMs, 100)).toBe(deadlineMs);
});
