import { expect, test } from "bun:test";
import { judgeStop, judgeWithoutQuorum, type VoterReport } from "./stop-verdict";

const confirmed = { term: 2, index: 100 };

/** Judges stopping `stopped`, if voter m2 reports `change`. Null means that it does not respond. */
function verdictOf(size: number, change: object | null = {}, stopped = "m1", ownChange: object = {}) {
  const names = Array.from({ length: size }, (_, at) => `m${at + 1}`);
  const roundTripsMs = Object.fromEntries(names.map((name) => [name, 1]));
  const healthy = {
    leader: "m1",
    term: 2,
    applied: 100,
    persisted: 100,
    roundTripsMs,
    alarms: [],
    conditions: [],
  };
  const reportOf = (name: string) =>
    name !== "m2"
      ? { ...healthy, ...(name === stopped && ownChange) }
      : change === null
        ? undefined
        : { ...healthy, ...change };
  const voters = names.map((name) => ({ id: name, name, report: reportOf(name) }));
  return judgeStop({ id: stopped, name: stopped, report: reportOf(stopped) }, voters, confirmed);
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
  [{ persisted: 90 }, "m2 is lagging by 10 entries"],
  [{ isDamaged: true }, "m2 has a damaged database"],
  [{ isFenced: true }, "m2 is fenced"],
  [
    { conditions: [{ name: "log-scrub", state: "failed", text: "Damaged." }] },
    "m2 could not restart (Damaged)",
  ],
  [{ conditions: [{ name: "stored-state", state: "failed" }] }, "m2 has data that differs"],
  [{ alarms: [{ type: "corrupt", member: "m2" }] }, "m2 has an active CORRUPT alarm"],
  [{ stall: { cause: "log-sync", seconds: 6 } }, "m2 has stalled writes (log-sync)"],
  [{ hasLostData: true }, "m2 has lost its data files"],
  [{ isDiskFull: true }, "m2 has a full disk"],
  [{ term: 3 }, "m2 is not following the current leader"],
  [{ roundTripsMs: { m1: 1 } }, "m2 has no connection to m3"],
])("not safe if another voter reports %j", (change, reason) => {
  expect(verdictOf(3, change)).toMatchObject({ answer: "unsafe", message: expect.stringContaining(reason) });
  // Five members have a quorum without both.
  expect(verdictOf(5, change)).toMatchObject({
    answer: "safe",
    message: expect.stringContaining(reason),
    after: { spare: 0 },
  });
  const couldRestart = !reason.includes("could not restart");
  expect(verdictOf(3, change, "m2").answer).toBe(couldRestart ? "safe" : "unsafe");
});

test.each([{ alarms: [{ type: "nospace", member: "m2" }] }, { diskFreeBytes: 1_000 }, { applied: 99 }])(
  "a voter that has synced the guard's entry counts although it reports %j",
  (change) => {
    expect(verdictOf(3, change).answer).toBe("safe");
  },
);

test("a faulty voter counts only if the stopped member is not intact either", () => {
  const damaged = { isDamaged: true };
  expect(verdictOf(3, damaged, "m1", damaged).message).toBe(
    "Safe to stop m1: m2 has a damaged database; 2 of 3 voting members would remain in sync (quorum is 2).",
  );
  expect(verdictOf(3, damaged, "m1", { hasLostData: true }).answer).toBe("safe");
  expect(verdictOf(3, null, "m1", damaged).answer).toBe("unsafe");
});

test("a voter with a full disk counts if the cluster is already read-only", () => {
  const full = { isDiskFull: true };
  expect(verdictOf(3, full, "m1", full).answer).toBe("safe");
});

test("the answer is unknown if the member itself has not confirmed that it could restart", () => {
  expect(verdictOf(5, { isUnconfirmed: true }, "m2")).toMatchObject({
    answer: "unknown",
    message: expect.stringContaining("m2 has not confirmed"),
  });
});

test("another unconfirmed voter makes the answer unknown only if the quorum depends on it", () => {
  expect([3, 5].map((size) => verdictOf(size, { isUnconfirmed: true }).answer)).toEqual(["unknown", "safe"]);
});

test("without a quorum, only the member's own state gives an answer", () => {
  const answerTo = (report: object) =>
    judgeWithoutQuorum({
      id: "m1",
      name: "m1",
      report: { conditions: [], ...report } as unknown as VoterReport,
    }).answer;
  const conditions = [{ name: "restart-files", state: "failed", text: "Deleted." }];
  expect([{}, { isFenced: true }, { conditions }].map(answerTo)).toEqual(["unknown", "safe", "unsafe"]);
});
