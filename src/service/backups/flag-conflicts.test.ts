import { expect, test } from "bun:test";
import { recordsOf } from "../../backup/test-support";
import type { Records } from "../../state/backup-records";
import { type Flags, judgeFlags } from "./flag-conflicts";

const schedule = { when: "1h", to: ["/new"], keep: "3", logInterval: "1s", maxAge: "auto" };
const scheduled = recordsOf({ schedule, setAtMs: 0 });
const moved = recordsOf({ schedule, setAtMs: 0 }, { series: "s", beganAtMs: 0 });
const unscheduled = recordsOf({ setAtMs: 0 });
const unguarded: Flags = { preventEmptyStart: ["/old"] };
const stale: Flags = { ...unguarded, restoreFrom: { destination: "/old" } };

// Most rows also meet the conditions of later rows, and so show the precedence.
test.each<[text: string, Records, Flags, isAdvisory: boolean]>([
  ["would restore stale data", moved, stale, false],
  ["--restore-from names", scheduled, stale, true],
  ["--restore-from-file names", scheduled, { ...stale, restoreFromFile: "/file" }, true],
  ["--prevent-empty-start names", scheduled, unguarded, true],
])("conflict: %s", (text, records, flags, isAdvisory) => {
  const condition = judgeFlags(records, flags);
  expect(condition?.text).toContain(text);
  expect(condition?.advisory === true).toBe(isAdvisory);
});

test.each<[string, Records, Flags]>([
  ["no flags", scheduled, {}],
  ["no schedule", unscheduled, stale],
  ["one guarded destination", scheduled, { preventEmptyStart: ["/old", "/new"] }],
  ["a current source", scheduled, { preventEmptyStart: ["/old"], restoreFrom: { destination: "/new" } }],
])("no conflict: %s", (_, records, flags) => {
  expect(judgeFlags(records, flags)).toBeUndefined();
});
