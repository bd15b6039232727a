import { afterEach, beforeEach, expect, jest, test } from "bun:test";
import { systemClock } from "./system";

const dayMs = 24 * 3_600_000;

function pass(days: number): void {
  for (let day = 0; day < days; day++) jest.advanceTimersByTime(dayMs);
}

beforeEach(() => void jest.useFakeTimers());
afterEach(() => void jest.useRealTimers());

test("a delay beyond the runtime's timer limit is split into parts", () => {
  let calls = 0;
  systemClock.after(90 * dayMs, () => calls++);
  pass(89);
  expect(calls).toBe(0);
  pass(1);
  expect(calls).toBe(1);
  pass(100);
  expect(calls).toBe(1);
});

test("a long delay can be cancelled in any of its parts", () => {
  let calls = 0;
  const cancel = systemClock.after(90 * dayMs, () => calls++);
  pass(60);
  cancel();
  pass(60);
  expect(calls).toBe(0);
});
