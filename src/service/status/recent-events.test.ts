import { expect, test } from "bun:test";
import { type Observed, RecentEvents } from "./recent-events";
import { marks } from "./series";

const m1 = { id: "1".repeat(16), name: "m1", learner: false };
const m5 = { id: "5".repeat(16), name: "m5", learner: true };
const unnamed = { ...m5, name: "" };
const base = {
  leader: m1.id,
  term: 2,
  members: [m1],
  alarms: [],
  reached: new Set<string>(),
  compactedRevision: -1,
  snapshotsInstalled: 0,
  snapshotsTaken: 0,
  quotaCompactions: 0,
  stallMs: 0,
};

function seen(self: string, ...states: Partial<Observed>[]) {
  const events = new RecentEvents(self);
  states.forEach((state, at) => events.observe({ ...base, ...state }, 1_000 * at));
  return [events.takeMarks(), ...events.latest.map(({ text }) => text).toReversed()];
}

test("a member that was added gets its name in the event once it has one", () => {
  expect(seen(m1.id, {}, { members: [m1, unnamed] }, { members: [m1, m5] })).toEqual([
    marks.membership,
    "m1 started",
    "m5 added as a learner",
  ]);
});

test("a member that joins does not report the others as new", () => {
  expect(seen(m5.id, { members: [] }, { members: [m1, unnamed] }, { members: [m1, m5] })).toEqual([
    0,
    "m5 started",
  ]);
});

test("stalls that repeat are told once; elections and snapshots leave marks", () => {
  expect(seen(m1.id, {}, { stallMs: 600 }, { stallMs: 700, term: 3, snapshotsTaken: 1 })).toEqual([
    marks.election | marks.snapshot,
    "m1 started",
    "m1 stalled for 0.6 s",
    "m1 leads in term 3",
    "m1 took a snapshot",
  ]);
});
