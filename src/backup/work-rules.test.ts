import { expect, test } from "bun:test";
import type { Progress } from "../state/backup-records";
import {
  type BaseFacts,
  chooseWork,
  isBackupOwed,
  needsNewBase,
  retryDelayMs,
  type Work,
  type WorkFacts,
} from "./work-rules";

const newest = { name: "b", takenAtMs: 0, revision: 1, bytes: 1, tookMs: 1, recipientChanges: 0 };
const progress: Progress = { series: "s", beganAtMs: 0, newest };
const { recipientChanges: _count, ...uncounted } = newest;

test.each<[string, Partial<Progress>, Partial<BaseFacts>, boolean]>([
  ["nothing has changed", {}, {}, false],
  ["a reset", {}, { predatesReset: true }, true],
  ["copied series", {}, { hasCopiedSeries: true }, true],
  ["a promotion", { newest: { ...newest, isOfStandby: true } }, {}, true],
  ["still a standby", { newest: { ...newest, isOfStandby: true } }, { isStandby: true }, false],
  ["other recipients", {}, { recipients: ["a"] }, true],
  ["a change of recipients that was undone", {}, { recipientChanges: 2 }, true],
  ["a backup of an earlier release", { newest: uncounted }, {}, true],
  ["the first backup is left to the schedule", { newest: undefined }, { recipients: ["a"] }, false],
])("new base: %s", (_, recorded, facts, expected) => {
  const unchanged = {
    predatesReset: false,
    hasCopiedSeries: false,
    isStandby: false,
    recipients: [],
    recipientChanges: 0,
  };
  expect(needsNewBase({ ...progress, ...recorded }, { ...unchanged, ...facts })).toBe(expected);
});

test.each([
  ["nothing is due", {}, undefined, false],
  ["a run is due", {}, 0, true],
  ["the newest backup is lost", { lost: { name: "b", problem: "gone" } }, undefined, true],
  ["an older backup is lost", { lost: { name: "a", problem: "gone" } }, undefined, false],
  ["the last backup has failed", { backupProblem: "full" }, undefined, true],
])("owed backup: %s", (_, recorded, dueMs, expected) => {
  expect(isBackupOwed({ ...progress, ...recorded }, dueMs)).toBe(expected);
});

const idle: WorkFacts = {
  nowMs: 0,
  canStart: { backup: true, archive: true, check: true },
  needsBackup: false,
  hasBackup: true,
  isUploading: false,
  hasBackupFailed: false,
  hasCheckFailed: false,
  checkedAtMs: -119_999,
  archiveIntervalMs: 10_000,
  archivedAtMs: -9_499,
  mayHaveGap: false,
};
const checkDue = { checkedAtMs: -120_000 };
const bothDue = { ...checkDue, needsBackup: true };
const allDue = { ...bothDue, hasCheckFailed: true, mayHaveGap: true };

test.each<[string, Partial<WorkFacts>, Work[]]>([
  ["nothing is due", {}, []],
  ["a check after two minutes", checkDue, ["check"]],
  ["no check without a backup", { ...checkDue, hasBackup: false }, []],
  ["a backup precedes a check", bothDue, ["backup"]],
  ["a check precedes a failing backup", { ...bothDue, hasBackupFailed: true }, ["check", "backup"]],
  ["a failed check precedes a backup", { ...bothDue, hasCheckFailed: true }, ["check", "backup"]],
  [
    "a check runs beside an upload",
    { ...bothDue, isUploading: true, canStart: { ...idle.canStart, backup: false } },
    ["check"],
  ],
  ["the log is archived slightly early", { archivedAtMs: -9_500 }, ["archive"]],
  ["archiving is off", { archivedAtMs: -Infinity, archiveIntervalMs: undefined }, []],
  ["a possible gap does not wait", { mayHaveGap: true }, ["archive"]],
  ["everything is due", allDue, ["check", "backup", "archive"]],
  ["nothing can start", { ...allDue, canStart: { backup: false, archive: false, check: false } }, []],
])("work: %s", (_, facts, expected) => {
  expect(chooseWork({ ...idle, ...facts })).toEqual(expected);
});

test.each([
  ["backup", 0, 1_000],
  ["backup", 3, 8_000],
  ["backup", 20, 300_000],
  ["archive", 20, 300_000],
  ["check", 20, 120_000],
] as const)("%s after %d earlier failures waits %d ms", (work, failures, delayMs) => {
  expect(retryDelayMs(work, failures)).toBe(delayMs);
});
