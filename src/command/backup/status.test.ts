import { expect, test } from "bun:test";
import { backupStateOf } from "../../backup/backup-state";
import type { BackupStatusJson } from "../../rest/operations/backups";
import { withArchiveAges } from "./status";

const nowMs = Date.UTC(2026, 0, 1);
const ago = (seconds: number): string => new Date(nowMs - 1_000 * seconds).toISOString();

test.each([
  ["1s", { archivedUntil: ago(31) }, "Up to date"],
  ["1s", { archivedUntil: ago(32) }, "Overdue"],
  ["1m", { archivedUntil: ago(120) }, "Up to date"],
  ["1m", { archivedUntil: ago(121) }, "Overdue"],
  ["1s", { archivedUntil: ago(99), newest: { takenAt: ago(5) } }, "Up to date"],
  ["1s", { archivedUntil: ago(99), recoveryPointAgeMs: 900 }, "Up to date"],
  ["1s", {}, "Unknown"],
  ["off", {}, "Up to date"],
])("an archive is judged unless the member has done so: interval %s, %j", (logInterval, facts, label) => {
  const destinations = [{ overdue: false, newest: { takenAt: ago(3_600) }, ...facts }];
  const given = { schedule: { logInterval }, overdue: false, destinations } as BackupStatusJson;
  const status = withArchiveAges(given, nowMs);
  expect(backupStateOf(status.destinations[0]!, true).label).toBe(label);
  expect(status.overdue).toBe(label === "Overdue");
});
