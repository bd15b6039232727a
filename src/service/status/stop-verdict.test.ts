import { expect, test } from "bun:test";
import { judgeStop, type VoterReport } from "./stop-verdict";

const confirmed = { term: 2, index: 100 };

/** Judges stopping `stopped`, if voter m2 reports `change`. Null means that it does not respond. */
function verdictOf(
  size: number,
  change: Partial<Record<keyof VoterReport, unknown>> | null = {},
  stopped = "m1",
) {
  const names = Array.from({ length: size }, (_, at) => `m${at + 1}`);
  const roundTripsMs = Object.fromEntries(names.map((name) => [name, 1]));
  const healthy = {
    leader: "m1",
    term: 2,
    applied: 100,
    persisted: 100,
    roundTripsMs,
    alarms: [],
    isDiskFull: false,
  };
  const reportOf = (name: string) =>
    name !== "m2" ? healthy : change === null ? undefined : ({ ...healthy, ...change } as VoterReport);
  const voters = names.map((name) => ({ id: name, name, report: reportOf(name) }));
  return judgeStop({ id: stopped, name: stopped }, voters, confirmed);
}

test("the remaining voters must form a quorum", () => {
  expect([1, 2, 3, 4, 5].map((size) => verdictOf(size).answer)).toEqual([
    "unsafe",
    "unsafe",
    "safe",
    "safe",
    "safe",
  ]);
  expect(verdictOf(3).message).toBe(
    "Safe to stop m1: 2 of 3 voting members would remain healthy (quorum is 2).",
  );
  expect(verdictOf(1, {}, "a learner").answer).toBe("safe");
});

test.each([
  [null, "m2 is unreachable"],
  [{ applied: 99 }, "m2 is lagging by 1 entry"],
  [{ persisted: 90 }, "m2 is lagging by 10 entries"],
  [{ isDamaged: true }, "m2 has a damaged database"],
  [{ isFenced: true }, "m2 is fenced"],
  [
    { conditions: [{ name: "log-scrub", state: "failed", text: "Damaged." }] },
    "m2 could not restart (Damaged)",
  ],
  [{ conditions: [{ name: "stored-state", state: "failed" }] }, "m2 has data that differs"],
  [{ isDiskFull: true }, "m2 is low on disk space"],
  [{ isDiskFull: undefined, diskFreeBytes: 1_000 }, "m2 is low on disk space"],
  [{ alarms: [{ type: "corrupt", member: "m2" }] }, "m2 has an active CORRUPT alarm"],
  [{ stall: { cause: "log-sync", seconds: 6 } }, "m2 has stalled writes (log-sync)"],
  [{ hasLostData: true }, "m2 has lost its data files"],
  [{ term: 3 }, "m2 is not following the current leader"],
  [{ roundTripsMs: { m1: 1 } }, "m2 has no connection to m3"],
])("not safe if another voter reports %j", (change, reason) => {
  for (const size of [3, 5])
    expect(verdictOf(size, change)).toMatchObject({
      answer: "unsafe",
      message: expect.stringContaining(reason),
    });
  expect(verdictOf(3, change, "m2").answer).toBe("safe");
});

test("an older release is assessed by its free space, and is unknown without that", () => {
  expect(verdictOf(3, { isDiskFull: undefined, diskFreeBytes: 2 ** 30 }).answer).toBe("safe");
  expect(verdictOf(3, { isDiskFull: undefined }).answer).toBe("unknown");
});
