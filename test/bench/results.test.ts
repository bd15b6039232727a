import { expect, test } from "bun:test";
import { againstBuild, compared, rowResult } from "./results";
import type { Outcome, Row } from "./scenario";

const puts: Row = { key: "put", title: "puts", unit: "/s", better: "higher", ratioGoal: 2 };
const wait: Row = { key: "p99", title: "put p99", unit: "ms", better: "lower", ownGoal: 1 };

test("a row may be 5% worse than another build, regardless of its goal against etcd", () => {
  expect(compared(againstBuild(puts), 96, 100).met).toBe(true);
  expect(compared(againstBuild(puts), 94, 100).met).toBe(false);
  expect(compared(againstBuild(wait), 10.4, 10).met).toBe(true);
  expect(compared(againstBuild(wait), 10.6, 10).met).toBe(false);
  expect(compared(againstBuild(wait), undefined, 10).met).toBeUndefined();
});

test("a row with two goals must meet both, and has no verdict if its load was too light", () => {
  const row = { ...wait, ownGoal: 25, ratioGoal: 0.2 };
  const verdicts = [compared(row, 20, 100), compared(row, 20, 50), compared(row, 30, 1_000)];
  expect(verdicts.map(({ met }) => met)).toEqual([true, false, false]);
  const ours = [{ measures: { p99: { value: 30, doesNotCount: true } }, stallMs: 0, failures: [] }];
  expect(rowResult(row, { ours, theirs: [] })).toMatchObject({ met: undefined, doesNotCount: true });
});

test("a row has the medians of both sides", () => {
  const outcomes = (...values: number[]): Outcome[] =>
    values.map((value) => ({
      measures: { put: { value, serverCpuMicroseconds: value / 10 } },
      stallMs: 0,
      failures: [],
    }));
  const result = rowResult(puts, { ours: outcomes(10, 500, 30), theirs: outcomes(20, 10) });
  expect(result).toMatchObject({ ours: 30, theirs: 15, ratio: 2, met: true, oursCpuMicroseconds: 3 });
  expect(result.pairRatios).toEqual([0.5, 50]);
});
