import { expect, test } from "bun:test";
import { type Stall, StallDetector, type WriteProgress } from "./stall-detector";

const idle: WriteProgress = {
  lastIndex: 100,
  persisted: 100,
  commit: 100,
  applied: 100,
  isLeader: true,
  isDiskFull: false,
  hasPendingRestore: false,
};

function after(checks: number, change: (second: number) => Partial<WriteProgress>): Stall | undefined {
  const detector = new StallDetector();
  for (let second = 0; second < checks; second++) detector.check({ ...idle, ...change(second) });
  return detector.current;
}

test.each<[Partial<WriteProgress>, Stall["cause"] | undefined]>([
  [{}, undefined],
  [{ lastIndex: 101 }, "log-sync"],
  [{ lastIndex: 101, isDiskFull: true }, "disk-full"],
  [{ commit: 99, applied: 99 }, "commit"],
  [{ commit: 99, applied: 99, isLeader: false }, undefined],
  [{ applied: 99 }, "apply"],
  [{ applied: 99, hasPendingRestore: true }, "restore"],
  [{ hasPendingRestore: true }, undefined],
])("%j for 6 s is reported as stall %p", (change, cause) => {
  expect(after(7, () => change)).toEqual(cause && { cause, seconds: 6 });
});

test("a backlog that shrinks, a short pause and a stall that has ended are not reported", () => {
  expect(after(20, (second) => ({ applied: second }))).toBeUndefined();
  expect(after(5, () => ({ applied: 99 }))).toBeUndefined();
  expect(after(20, (second) => (second < 19 ? { applied: 99 } : {}))).toBeUndefined();
  expect(after(20, (second) => (second < 19 ? {} : { lastIndex: 101 }))).toBeUndefined();
});
