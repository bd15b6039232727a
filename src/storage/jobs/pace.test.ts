import { expect, test } from "bun:test";
import { rateOf } from "./pace";

test("a rate holds between commits, and falls to zero when the writes stop", () => {
  let nowMs = 0;
  // 100 rows are committed every 100 ms for one second.
  const rate = rateOf(
    () => 5_000 + 100 * Math.min(10, Math.floor(nowMs / 100)),
    () => nowMs,
  );
  const rates = [0, 100, 300, 310, 600, 1_000, 1_300].map((atMs) => {
    nowMs = atMs;
    return rate();
  });
  expect(rates).toEqual([0, 0, 1_000, 1_000, 1_000, 1_000, 0]);
});
