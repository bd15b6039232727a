import { expect, test } from "bun:test";
import { VirtualClock } from "../../../test/sim/clock";
import { WritePace } from "./write-pace";

function stage() {
  const clock = new VirtualClock();
  const state = { journal: { unflushedBytes: 0 } };
  const checkpoints = {
    running: undefined as Promise<void> | undefined,
    isPaced: false,
    rewrote() {},
    mayPace: () => checkpoints.isPaced,
    hurry: () => void (checkpoints.isPaced = false),
  };
  const seen = {
    steps: 0,
    delayMs: 2,
    isUrgent: false,
    isInHurry: false,
    isNearQuota: false,
    committedBytesMax: 0,
  };
  const delay = { isWriting: false, sampleMs: () => seen.delayMs, reset() {} };
  const pace = new WritePace({
    state,
    clock,
    checkpoints,
    delay,
    isNearQuota: () => seen.isNearQuota,
    commits: {
      schedule() {},
      commitSoon() {
        seen.committedBytesMax = Math.max(seen.committedBytesMax, state.journal.unflushedBytes);
        state.journal.unflushedBytes = 0;
      },
      whenWritable: (pauseMs, _, step) => void clock.after(pauseMs, step),
    },
  });
  const step = (): void => {
    seen.steps++;
    state.journal.unflushedBytes += 100_000;
    pace.schedule(1, seen.isUrgent, step);
  };
  pace.reset(() => seen.isInHurry);
  step();
  /** The number of steps in a second, after one second to adapt. */
  const rate = (): number => {
    clock.run(1_000);
    seen.steps = 0;
    clock.run(1_000);
    return seen.steps;
  };
  return { seen, checkpoints, delay, rate };
}

test("a job slows down while writes are delayed, but never stops, and commits in small parts", () => {
  const { seen, rate } = stage();
  expect(rate()).toBe(1_000);
  seen.delayMs = 500;
  expect(rate()).toBeWithin(100, 150);
  seen.delayMs = 2;
  expect(rate()).toBe(1_000);
  expect(seen.committedBytesMax).toBe(300_000);
});

test("writes that are slow anyway do not slow a job down", () => {
  const { seen, rate } = stage();
  seen.delayMs = 60;
  expect(rate()).toBe(1_000);
});

test("a job waits a limited time for checkpoints, and an urgent job never waits", () => {
  const { seen, checkpoints, rate } = stage();
  checkpoints.running = new Promise(() => {});
  expect(rate()).toBeWithin(15, 25);
  Object.assign(seen, { isUrgent: true, delayMs: 500 });
  expect(rate()).toBe(1_000);
});

test.each(["isInHurry", "isNearQuota"] as const)(
  "a job waits for a paced checkpoint, unless %s",
  (reason) => {
    const { seen, checkpoints, rate } = stage();
    Object.assign(checkpoints, { running: new Promise(() => {}), isPaced: true });
    expect(rate()).toBe(0);
    seen[reason] = true;
    expect(rate()).toBeWithin(15, 25);
    expect(checkpoints.isPaced).toBe(false);
  },
);

test("a job waits for writes in progress, but only briefly", () => {
  const { delay, rate } = stage();
  delay.isWriting = true;
  expect(rate()).toBe(250);
});
