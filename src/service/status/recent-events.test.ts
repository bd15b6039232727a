import { expect, test } from "bun:test";
import { type Observed, RecentEvents } from "./recent-events";
import { marks } from "./series";

const m1 = { id: "1".repeat(16), name: "m1", learner: false };
const m5 = { id: "5".repeat(16), name: "m5", learner: true };
const unnamed = { ...m5, name: "" };
const base = {
  leader: m1.id,
  term: 2,
  isHandingOver: false,
  appliedIndex: 10,
  appliedTerm: 2,
  backlogEnd: 0,
  members: [m1],
  alarms: [],
  isAuthEnabled: false,
  reached: new Set<string>(),
  compactedRevision: -1,
  snapshotsInstalled: 0,
  snapshotsTaken: 0,
  quotaCompactions: 0,
  restoredRevision: 0,
  stallMs: 0,
};

function seen(self: string, ...states: Partial<Observed>[]) {
  const events = new RecentEvents(self);
  states.forEach((state, at) => events.observe({ ...base, ...state }, 1_000 * at));
  return [events.takeMarks(), ...events.latest.map(({ text }) => text).toReversed()];
}

test("the event for an added member shows its name once it is known", () => {
  expect(seen(m1.id, {}, { members: [m1, unnamed] }, { members: [m1, m5] })).toEqual([
    marks.membership,
    "m1 started",
    "m5 added as a learner",
  ]);
});

test("a member that joins does not report the others as new", () => {
  const joined = { members: [m1, unnamed], backlogEnd: 10 };
  expect(seen(m5.id, { members: [], appliedIndex: 0 }, joined, { ...joined, members: [m1, m5] })).toEqual([
    0,
    "m5 started",
  ]);
});

test("enabling and disabling authentication are events", () => {
  expect(seen(m1.id, {}, { isAuthEnabled: true }, {}).slice(2)).toEqual([
    "Authentication enabled",
    "Authentication disabled",
  ]);
});

test("the events that all members observe keep their wording, by which they are merged across releases", () => {
  const members = [m1, { ...m5, learner: false }];
  const reached = new Set([m5.id]);
  const current = seen(
    m1.id,
    {},
    { members, reached },
    { members, leader: undefined, alarms: [{ type: "nospace", member: m1.id }] },
    { members, reached, term: 3 },
  );
  expect(current.slice(2)).toEqual([
    "m5 added as a voting member",
    "Leader lost",
    "m5 is unreachable",
    "NOSPACE alarm raised for m1",
    "m1 elected leader (term 3)",
    "m5 is reachable again",
    "NOSPACE alarm disarmed for m1",
  ]);
});

test("repeated stalls are reported once, and elections and snapshots leave markers", () => {
  expect(seen(m1.id, {}, { stallMs: 600 }, { stallMs: 700, term: 3, snapshotsTaken: 1 })).toEqual([
    marks.election | marks.snapshot,
    "m1 started",
    "m1 stalled for 600 ms",
    "m1 elected leader (term 3)",
    "m1 took a snapshot or backup",
  ]);
});

test("a member that catches up reports only what happens afterwards", () => {
  const past = { term: 3, appliedTerm: 3, backlogEnd: 20, compactedRevision: 5, isAuthEnabled: true };
  const alarms = [{ type: "nospace", member: m1.id }];
  expect(
    seen(
      m5.id,
      { leader: undefined },
      { ...past, appliedIndex: 15, alarms },
      { ...past, appliedIndex: 20, restoredRevision: 9 },
      { ...past, appliedIndex: 21, restoredRevision: 9, compactedRevision: 10 },
    ).slice(2),
  ).toEqual(["Leader found: m1 (term 3)", "Compacted to revision 10"]);
});

test("a leader is not lost during a transfer, unless its election fails", () => {
  const handingOver = { leader: undefined, term: 3, isHandingOver: true };
  expect(seen(m1.id, {}, handingOver, { term: 3 }).slice(2)).toEqual(["m1 elected leader (term 3)"]);
  expect(seen(m1.id, {}, handingOver, { leader: undefined }).slice(2)).toEqual(["Leader lost"]);
});
