import { expect, test } from "bun:test";
import { rateOf } from "./pace";

test("a rate holds between commits, and falls to zero when the writes stop", () => {
  let nowMs = 0;
  // 100 rows are committed every 100 ms for one second.
  const rate = rateOf(
    () => 5_000 + 100 * Math.min(10, Math.floor(nowMs / 100)),
    () => nowMs,
  );
  const rates = [0, 100, 300, 310, 600, 1_000, 1_300, 2_500].map((atMs) => {
    nowMs = atMs;
    return rate();
  });
  expect(rates).toEqual([0, 0, 1_000, 1_000, 1_000, 1_000, 1_000, 0]);
});

test("a rate holds although a light load is committed only once a second", () => {
  let nowMs = 0;
  const rate = rateOf(
    () => 50 * Math.floor(nowMs / 1_000),
    () => nowMs,
  );
  const rates = new Set<number>();
  for (; nowMs < 1_000; nowMs += 50) rate();
  for (; nowMs < 5_000; nowMs += 50) rates.add(rate());
  expect([...rates]).toEqual([50]);
});
