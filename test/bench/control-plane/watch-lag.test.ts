import { expect, test } from "bun:test";
import { Histogram } from "../../../src/command/bench/histogram";
import { WatchLag } from "./watch-lag";

test("each event's lag counts for the interval of its write, and is 0 if it precedes the response", () => {
  const [lag, first, second] = [new WatchLag(2), new Histogram(), new Histogram()];
  lag.delivered(7, 9);
  lag.responded(7, 10, first);
  lag.responded(8, 20, second);
  lag.delivered(7, 510);
  expect([first.count, first.minMs, first.maxMs, second.count]).toEqual([2, 0, 500, 0]);
});

test("a missing event and an event without a write stay incomplete", () => {
  const lag = new WatchLag(1);
  lag.responded(7, 0, new Histogram());
  lag.delivered(8, 0);
  expect(lag.incomplete).toBe(2);
  lag.delivered(7, 0);
  expect(lag.incomplete).toBe(1);
});
