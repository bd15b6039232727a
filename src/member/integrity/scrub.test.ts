import { expect, test } from "bun:test";
import { rowChecksum } from "../../base/row-sum";
import { DamagedStateError } from "../../state/database/damage";
import { DatabaseDamagedError } from "../../storage/jobs/job-thread";
import { SavingMember } from "./test-support";

/** A member with 600 keys that has just started from its saved index. Row 1 was removed; `removed` has a copy. */
function restarted(damage?: string): SavingMember {
  const saving = new SavingMember(1, { savedIndex: { databaseBytesMin: 0 } });
  saving.write(2, 600);
  saving.settle();
  const { database } = saving.member.state;
  database.run("CREATE TEMP TABLE removed AS SELECT * FROM revisions WHERE sequence = 1");
  saving.write(610, 600);
  saving.settle();
  saving.world.crash(false);
  if (damage !== undefined) database.run(damage);
  saving.open();
  saving.ready();
  expect(saving.startedFromIndex).toBe(true);
  return saving;
}

test("a start that reads all rows counts as a verification, and a scrub follows a day later", () => {
  const { member, world } = new SavingMember(1, { scrub: { intervalMs: 10_000 } });
  const atStartMs = member.storage.scrub.verifiedAtMs!;
  world.clock.run(9_000);
  expect(member.storage.scrub.verifiedAtMs).toBe(atStartMs);
  world.clock.run(3_000);
  expect(member.storage.scrub.verifiedAtMs).toBeGreaterThan(atStartMs);
});

test("after a start from a saved index, rows are verified only once a scrub completes under load", () => {
  const saving = restarted();
  const { damage } = saving.member.health;
  const { scrub } = saving.member.storage;
  saving.world.clock.run(4_000);
  const shares = new Set<number | undefined>();
  for (let round = 0; scrub.verifiedAtMs === undefined && round < 500; round++) {
    shares.add(scrub.share);
    saving.write(4, 600);
    saving.world.clock.run(9);
  }
  expect([damage.current, scrub.share, typeof scrub.verifiedAtMs]).toEqual([undefined, undefined, "number"]);
  expect(shares.size).toBeGreaterThan(5);
});

test.each([
  ["UPDATE revisions SET record = record || x'00' WHERE sequence = 300", "row 300 does not match"],
  ["DELETE FROM revisions WHERE sequence = 300", "row 300 is missing"],
  ["INSERT INTO revisions SELECT * FROM removed", "deleted row 1 has reappeared"],
])("a scrub detects %s, and the finding survives a restart", (damage, found) => {
  const saving = restarted(damage);
  const { member, world } = saving;
  world.clock.run(8_000);
  expect(member.health.damage.current).toContain(found);
  expect(member.conditions.list().find(({ name }) => name === "scrub")?.state).toBe("failed");
  expect([member.storage.scrub.verifiedAtMs, saving.indexFiles]).toEqual([undefined, []]);
  world.crash(false);
  expect(() => saving.open()).toThrow(DamagedStateError);
});

test("a row that was never written is found by a scrub, and by a start from a saved index", () => {
  const damage = "INSERT INTO revisions SELECT 9999, main, sub, checksum, record FROM revisions LIMIT 1";
  expect(() => restarted(damage)).toThrow(DamagedStateError);
  const saving = restarted();
  const { member, world } = saving;
  saving.settle();
  member.state.database.run(damage);
  world.clock.run(4_000);
  expect(member.health.damage.current).toContain("row 9999, which was never written");
  expect([member.storage.scrub.verifiedAtMs, saving.indexFiles]).toEqual([undefined, []]);
});

test.each(["UPDATE members SET removed = 1", "DELETE FROM time_marks", "UPDATE position SET row_sum = 1"])(
  "a manual scrub detects %s",
  (damage) => {
    const saving = restarted();
    const { member, world } = saving;
    saving.settle();
    member.state.database.run(damage);
    expect(() => world.clock.settle(member.storage.scrub.run())).toThrow(DatabaseDamagedError);
    expect(member.health.damage.current).toBeDefined();
  },
);

test("a scrub finds a row that was replaced by another with a valid checksum", () => {
  const saving = restarted();
  const { member, world } = saving;
  saving.settle();
  const record = Uint8Array.of(0);
  const update = "UPDATE revisions SET main = 5, sub = 0, record = ?1, checksum = ?2 WHERE sequence = 300";
  member.state.database.run(update, [record, rowChecksum(record, 300, 5, 0)]);
  expect(() => world.clock.settle(member.storage.scrub.run())).toThrow("not match their checksum");
});

test.each<[string, (disk: SavingMember["world"]["disk"], path: string) => void]>([
  ["altered", (disk, path) => disk.flipBit(path, 1_000, 0)],
  ["truncated", (disk, path) => disk.damage(path, (content) => content.slice(0, -8))],
  ["deleted", (disk, path) => disk.remove(path)],
])("a scrub replaces a log segment that was %s, so that the member can restart", (_name, damage) => {
  const saving = new SavingMember(1, { scrub: { intervalMs: 10_000 } });
  const { world, member } = saving;
  saving.write(30);
  damage(world.disk, `/data/log/${world.disk.list("/data/log").sort()[0]}`);
  world.clock.run(18_000);
  expect(saving.messages).toContain("replaced the damaged part of the Raft log");
  world.crash();
  saving.open();
  saving.ready();
  expect(saving.member.state.revision).toBe(member.state.revision);
});

test("a scrub leaves an intact log alone", () => {
  const saving = new SavingMember(1, { scrub: { intervalMs: 1_000 } });
  saving.work(5_000);
  const scrubs = saving.member.conditions.list().filter(({ name }) => name.endsWith("scrub"));
  expect(scrubs.map(({ state }) => state)).toEqual(["verified", "verified"]);
  expect(saving.member.raft.status().startIndex).toBe(0);
  expect(saving.messages.join()).not.toContain("damaged");
});
