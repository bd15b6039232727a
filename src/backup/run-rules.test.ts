import { expect, test } from "bun:test";
import type { Backup } from "./manifest";
import { backupToAdopt, completedRun, countOtherEncryption, planRemovals, type RunFacts } from "./run-rules";

const own = "20300101T000000Z-0123abcd-000001";
const foreign = "20300102T000000Z-0123abcd-000002";
const backupOf = (fields: Partial<Backup>) => ({ dueAtMs: 100, takenAtMs: 300, ...fields }) as Backup;
const run: RunFacts = { dueMs: 100, startedAtMs: 200, hasLoss: false };

test.each([
  ["a snapshot without a manifest", `${own}.db`, undefined, { beforeUpload: [`${own}.db`] }],
  ["a manifest without a snapshot", `${own}.json`, own, { afterUpload: [`${own}.json`] }],
  ["the newest snapshot stays", `${own}.db`, own, {}],
  ["a foreign snapshot stays", `${foreign}.db`, own, {}],
  ["a foreign manifest stays", `${foreign}.json`, own, {}],
])("removal: %s", (_, file, newestName, expected) => {
  const claims = { recent: [{ name: own, appliedIndex: 1 }], olderUpToIndex: -1 };
  expect(planRemovals([file], claims, newestName)).toEqual({
    beforeUpload: [],
    afterUpload: [],
    ...expected,
  });
});

test.each<[string, Backup[], Partial<RunFacts>, boolean]>([
  ["the backup of this run", [backupOf({})], {}, true],
  ["no backup", [], {}, false],
  ["a run outside the schedule", [{ takenAtMs: 300 } as Backup], { dueMs: undefined }, false],
  ["only the last backup counts", [backupOf({ dueAtMs: 50 }), backupOf({})], {}, false],
  ["a tolerable clock skew", [backupOf({ takenAtMs: 600_199 })], {}, true],
  ["a backup from the future", [backupOf({ takenAtMs: 600_200 })], {}, false],
  ["a loss", [backupOf({})], { hasLoss: true }, false],
])("adoption: %s", (_, backups, facts, isAdopted) => {
  expect(backupToAdopt(backups, { ...run, ...facts })).toBe(isAdopted ? backups[0] : undefined);
});

test.each([
  ["a late run", {}, false, 200, 300],
  ["an adopted backup", {}, true, undefined, 300],
  ["a backup outside the schedule", { dueMs: undefined }, false, 200, undefined],
  ["a clock that was set back", { dueMs: 400, startedAtMs: 500 }, false, 300, 400],
])("record: %s", (_, facts, isAdopted, completeUntilMs, doneUntilMs) => {
  const change = completedRun(backupOf({}), { ...run, ...facts }, isAdopted);
  expect([change.newest?.completeUntilMs, change.doneUntilMs]).toEqual([completeUntilMs, doneUntilMs]);
});

const mixed = [backupOf({}), backupOf({ encryption: { recipients: ["a"] } })];

test.each([
  ["an added recipient", ["a", "b"], [], 0, 1],
  ["a replaced recipient", ["b"], [], 1, 1],
  ["earlier series count too", ["b"], mixed, 2, 2],
  ["earlier series cannot be listed", ["b"], undefined, undefined, 1],
  ["encryption is off", undefined, [], 1, undefined],
])("other encryption: %s", (_, recipients, inherited, oldIdentityBackups, unencryptedBackups) => {
  expect(countOtherEncryption(recipients, mixed, inherited)).toEqual({
    oldIdentityBackups,
    unencryptedBackups,
  });
});
