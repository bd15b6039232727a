import { expect, test } from "bun:test";
import { mayResume, retryDelayMs } from "./retry-rules";

test.each([
  ["the first failed download", {}, 5_000],
  ["the delay doubles", { previousDelayMs: 5_000 }, 10_000],
  ["the delay is limited", { previousDelayMs: 160_000 }, 300_000],
  ["nothing was downloaded", { hasDownloaded: false, previousDelayMs: 5_000 }, 0],
  ["the job is paused", { isPaused: true, previousDelayMs: 5_000 }, 0],
])("retry: %s", (_, facts, delayMs) => {
  expect(retryDelayMs({ hasDownloaded: true, isPaused: false, previousDelayMs: 0, ...facts })).toBe(delayMs);
});

test.each([
  ["a paused job", {}, true],
  ["a job that has ended", { isPaused: false }, false],
  ["a newer backup", { isSameBackup: false }, false],
  ["ten minutes without progress", { idleMs: 600_000 }, false],
])("resume: %s", (_, facts, expected) => {
  expect(mayResume({ isPaused: true, isSameBackup: true, idleMs: 599_999, ...facts })).toBe(expected);
});
