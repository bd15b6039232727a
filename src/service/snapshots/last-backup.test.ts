import { expect, test } from "bun:test";
import { join } from "node:path";
import { scratchDir } from "../../../test/tools/server";
import { checkSchedule } from "../../config/backups/schedule";
import { healthByDestination } from "../../backup/health";
import { recordsOf } from "../../backup/test-support";
import { judgeBackup } from "../status/conditions/rules";
import { findingOf } from "../status/doctor";
import { lastBackupOf, lastSnapshotIn, noteDownload, placed, scheduledBackups } from "./last-backup";

test("a stored snapshot is a warning until one is downloaded, and a newer one does not hide the download", async () => {
  const [first, second] = [scratchDir("m1"), scratchDir("m2")];
  const judged = async () => {
    const last = lastBackupOf([
      placed(await lastSnapshotIn(first), "m1"),
      placed(await lastSnapshotIn(second), "m2"),
    ])!;
    return [
      last.place,
      findingOf(judgeBackup({ ageMs: 0, ...last, place: "reworded" }, undefined, "static")).state,
    ];
  };
  const store = (directory: string, takenAtMs: number) =>
    Bun.write(
      join(directory, `snapshots/${takenAtMs}.json`),
      JSON.stringify({ name: "a", takenAtMs, revision: 1 }),
    );
  await store(first, 1);
  expect(await judged()).toEqual(["stored on m1", "warn"]);
  await noteDownload(first, { takenAtMs: 1, revision: 1 });
  for (const directory of [first, second]) await store(directory, 2);
  expect(await judged()).toEqual(["downloaded from m1", "ok"]);
});

test.each([
  ["/data/backups", "warn"],
  ["/data-backups", "ok"],
])("with the data directory /data, scheduled backups to %s are rated %s", (to, state) => {
  const newest = { name: "a", takenAtMs: 0, revision: 1, bytes: 1, tookMs: 1 };
  const stored = { schedule: checkSchedule({ when: "1h", to: [to] }), setAtMs: 0 };
  const records = recordsOf(stored, { series: "s", beganAtMs: 0, newest });
  const found = scheduledBackups(records, healthByDestination(records, 0), "/data")!;
  expect<string>(
    findingOf(judgeBackup({ ageMs: 0, ...found.newest!, place: "reworded" }, { overdue: false }, "static"))
      .state,
  ).toBe(state);
});
