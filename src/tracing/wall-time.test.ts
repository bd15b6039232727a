import { expect, test } from "bun:test";
import { WallTime } from "./wall-time";

test("the offset follows a wall clock that is set, and becomes finer than that clock", () => {
  let [nowMs, trueOffsetMs] = [0, 5_000.3];
  const clock = { monotonicMs: () => nowMs, wallMs: () => Math.floor(nowMs + trueOffsetMs) };
  const wallTime = new WallTime(clock, trueOffsetMs);
  expect(wallTime.offsetMs()).toBe(trueOffsetMs);
  for (trueOffsetMs of [90_000.6, 100.1]) {
    expect(Math.abs(wallTime.offsetMs() - trueOffsetMs)).toBeLessThan(1);
    for (let reading = 0; reading < 100; reading++, nowMs += 1.37) wallTime.offsetMs();
    expect(wallTime.offsetMs()).toBeCloseTo(trueOffsetMs, 1);
  }
});
