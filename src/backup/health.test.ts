import { expect, test } from "bun:test";
import type { Progress } from "../state/backup-records";
import { type DestinationFacts, type DestinationHealth, gapProblem, judgeDestination } from "./health";

const hourMs = 3_600_000;
const schedule = { when: "1h", to: ["/b"], keep: "3", logInterval: "1s", maxAge: "auto" };
const newest = { name: "b", takenAtMs: 0, revision: 1, bytes: 1, tookMs: 1, recipientChanges: 0 };
const progress: Progress = { series: "s", beganAtMs: 0, newest };
const healthy: DestinationFacts = {
  destination: "/b",
  nowMs: 2 * hourMs,
  schedule,
  setAtMs: -hourMs,
  recipients: [],
  recipientChanges: 0,
  progress,
  failedVerification: undefined,
};
const lost = { name: "b", problem: "lost" };
const failing = (problem: string) => ({ failing: true, problem });
const unrestorable = (problem: string) => ({
  ...failing(problem),
  unrestorable: true,
  overdue: true,
  newest: undefined,
});

test.each<[string, Partial<Progress>, Partial<DestinationFacts>, Partial<DestinationHealth>]>([
  ["one run may be missed", {}, {}, { newest }],
  ["overdue after two missed runs", {}, { nowMs: 2 * hourMs + 1 }, { overdue: true }],
  ["maxAge overrides the default", {}, { schedule: { ...schedule, maxAge: "90m" } }, { overdue: true }],
  ["the age counts from the backup", { beganAtMs: -hourMs }, {}, {}],
  ["without a backup, it counts from the series", { newest: undefined }, {}, {}],
  ["without a series, it counts from the schedule", {}, { progress: undefined }, { overdue: true }],
  ["a failed backup", { backupProblem: "b" }, {}, failing("b")],
  [
    "a failed first backup",
    { newest: undefined, backupProblem: "b" },
    {},
    { ...failing("b"), overdue: true },
  ],
  ["a lost backup", { lost }, {}, unrestorable("lost")],
  ["the loss of an older backup", { lost: { ...lost, name: "a" } }, {}, {}],
  ["a failed check hides a loss", { lost, checkProblem: "c" }, {}, unrestorable("c")],
  ["a failed archive", { archiveProblem: "a" }, {}, failing("a")],
  ["a failed backup hides a failed archive", { backupProblem: "b", archiveProblem: "a" }, {}, failing("b")],
  ["archiving is off", { archiveProblem: "a" }, { schedule: { ...schedule, logInterval: "off" } }, {}],
  ["a gap is being closed", { archiveProblem: gapProblem }, {}, { unconfirmed: true, problem: gapProblem }],
  ["a gap and a loss", { archiveProblem: gapProblem, lost }, {}, unrestorable(`lost; ${gapProblem}`)],
  ["a common cause appears once", { checkProblem: "x", backupProblem: "x" }, {}, unrestorable("x")],
  [
    "all failures appear in order",
    { checkProblem: "c", backupProblem: "b" },
    { recipients: ["a"], failedVerification: { atMs: 0, problem: "v", needsRestore: true } },
    unrestorable(expect.stringMatching(/^c; b; no backup .*; the last verification failed: v$/)),
  ],
  ["old files cannot be removed", { cleanupProblem: "locked" }, {}, { problem: "locked" }],
  ["a failure hides a cleanup error", { cleanupProblem: "locked", backupProblem: "b" }, {}, failing("b")],
])("health: %s", (_, recorded, facts, expected) => {
  const health = judgeDestination({ ...healthy, progress: { ...progress, ...recorded }, ...facts });
  expect(health).toMatchObject({
    overdue: false,
    failing: false,
    unrestorable: false,
    problem: undefined,
    ...expected,
  });
});
