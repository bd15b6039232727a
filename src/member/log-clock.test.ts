import { expect, test } from "bun:test";
import { LogClock } from "./log-clock";

const hourMs = 3_600_000;
const yearMs = 365 * 24 * hourMs;
const startMs = 1_800_000_000_000;

/** Creates a log clock on a machine whose wall clock the test can set. */
function machine() {
  const at = { monotonicMs: 0, skewMs: 0 };
  const clock = { monotonicMs: () => at.monotonicMs, wallMs: () => startMs + at.monotonicMs + at.skewMs };
  return { at, log: new LogClock(clock) };
}

test.each([2_000, 30_000, yearMs, -2_000, -yearMs])("log time ignores a jump by %d ms", (skewMs) => {
  const { at, log } = machine();
  at.skewMs = skewMs;
  at.monotonicMs = 5_000;
  expect([log.nowMs(), log.offsetMs()]).toEqual([startMs + 5_000, skewMs]);
  at.skewMs = 0;
  at.monotonicMs = 6_000;
  expect([log.nowMs(), log.offsetMs()]).toEqual([startMs + 6_000, 0]);
});

test("log time follows small corrections", () => {
  const { at, log } = machine();
  for (const skewMs of [900, 1_800, 1_000]) {
    at.skewMs = skewMs;
    expect(log.nowMs()).toBe(startMs + skewMs);
  }
});

test("a forward step does not make history older", () => {
  const { at, log } = machine();
  log.step(yearMs);
  at.monotonicMs = hourMs;
  expect([log.agoMs(hourMs / 2), log.agoMs(2 * hourMs)]).toEqual([
    startMs + yearMs + hourMs / 2,
    startMs - hourMs,
  ]);
});

test("a new leader continues from the latest log time", () => {
  const { log } = machine();
  log.lead(startMs + 60_000);
  expect(log.nowMs()).toBe(startMs + 60_000);
  log.lead(startMs - yearMs);
  expect(log.nowMs()).toBe(startMs + 60_000);
});
