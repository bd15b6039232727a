import { expect, test } from "bun:test";
import { recordsOf } from "../../backup/test-support";
import type { Records } from "../../state/backup-records";
import { type Flags, judgeFlags, type Objectors } from "./flag-conflicts";

const schedule = { when: "1h", to: ["/new"], keep: "3", logInterval: "1s", maxAge: "auto" };
const scheduled = recordsOf({ schedule, setAtMs: 0 });
const moved = recordsOf({ schedule, setAtMs: 0 }, { series: "s", beganAtMs: 0 });
const unscheduled = recordsOf({ setAtMs: 0 });
const none: Objectors = { schedule: [], recipients: [] };
const recipients: Objectors = { ...none, recipients: ["m2"] };
const both: Objectors = { ...recipients, schedule: ["m2"] };
const off: Flags = { backupSchedule: "off" };
const unguarded: Flags = { ...off, preventEmptyStart: ["/old"] };
const stale: Flags = { ...unguarded, restoreFrom: { destination: "/old" } };

// Most rows also meet the conditions of later rows, and so show the precedence.
test.each<[text: string, Records, Flags, Objectors, isAdvisory: boolean]>([
  ["have not replaced the schedule", unscheduled, {}, both, true],
  ["would restore stale data", moved, stale, both, false],
  ["--restore-from names", scheduled, stale, both, true],
  ["--restore-from-file names", scheduled, { ...stale, restoreFromFile: "/file" }, both, true],
  ["--prevent-empty-start names", scheduled, unguarded, both, true],
  ["on this member only", scheduled, off, both, true],
  ["has not replaced the recipients", scheduled, off, recipients, true],
  ["off is overridden", scheduled, off, none, true],
])("conflict: %s", (text, records, flags, objectors, isAdvisory) => {
  const condition = judgeFlags(records, flags, objectors);
  expect(condition?.text).toContain(text);
  expect(condition?.advisory === true).toBe(isAdvisory);
});

test.each<[string, Records, Flags, Objectors]>([
  ["no flags", scheduled, {}, none],
  ["off without a schedule", unscheduled, stale, both],
  ["pending recipients without a schedule", unscheduled, {}, recipients],
  ["one guarded destination", scheduled, { preventEmptyStart: ["/old", "/new"] }, none],
  [
    "a current source",
    scheduled,
    { preventEmptyStart: ["/old"], restoreFrom: { destination: "/new" } },
    none,
  ],
])("no conflict: %s", (_, records, flags, objectors) => {
  expect(judgeFlags(records, flags, objectors)).toBeUndefined();
});
