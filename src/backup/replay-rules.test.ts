import { expect, test } from "bun:test";
import { cutTimeMs, entryAction, judgeSegmentEnd, overlapAgrees } from "./replay-rules";

test.each([
  ["the latest state has no cut", { point: {} }, undefined],
  ["a point in time is the cut", { point: { timeMs: 7 } }, 7],
  ["a log index takes precedence", { point: { timeMs: 7 }, untilIndex: 3 }, undefined],
])("time cut: %s", (_, target, expected) => {
  expect(cutTimeMs(target)).toBe(expected);
});

test.each([
  ["the next entry", 11, { point: {} }, "replay"],
  ["an entry that was read before", 10, { point: {} }, "skip"],
  ["the entry at the last index", 11, { point: {}, untilIndex: 11 }, "replay"],
  ["an entry after the last index", 11, { point: {}, untilIndex: 10 }, "stop"],
  ["before the revision is reached", 11, { point: { revision: 6 } }, "replay"],
  ["after the revision is reached", 11, { point: { revision: 5 } }, "stop"],
  ["an overlap precedes both limits", 10, { point: { revision: 5 }, untilIndex: 9 }, "skip"],
] as const)("entry action: %s", (_, index, target, expected) => {
  expect(entryAction(index, { readIndex: 10, revision: 5 }, target)).toBe(expected);
});

const entry = { index: 4, term: 1, data: Uint8Array.of(1) };

test.each([
  ["the same entry", {}, true],
  ["no common index", { index: 5, term: 2 }, true],
  ["another term", { term: 2 }, false],
  ["other data", { data: Uint8Array.of(2) }, false],
])("overlap: %s", (_, change, expected) => {
  expect(overlapAgrees([entry], [{ ...entry, ...change }])).toBe(expected);
});

test.each([
  ["the same state", {}, "confirmed"],
  ["an unknown revision", { revision: 0 }, "confirmed"],
  ["no recorded digest", { digest: undefined }, "unconfirmed"],
  ["another digest", { digest: "b" }, "other-digest"],
  ["another revision without a digest", { revision: 6, digest: undefined }, "other-revision"],
  ["the revision precedes the digest", { revision: 6, digest: "b" }, "other-revision"],
  ["a partly applied segment", { appliedIndex: 11, revision: 6, digest: "b" }, "unconfirmed"],
] as const)("segment end: %s", (_, recorded, expected) => {
  const replayed = { appliedIndex: 10, revision: 5, digest: "a" };
  expect(judgeSegmentEnd({ ...replayed, ...recorded }, replayed)).toBe(expected);
});
