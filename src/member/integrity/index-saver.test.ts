import { expect, test } from "bun:test";
import { World } from "../../../test/sim/world";
import { DamagedStateError } from "../../state/database/damage";
import { describeIndex, describeRebuiltIndex } from "../../state/saved-index/test-support";
import { SavingMember } from "./test-support";

function saved(seed = 1): SavingMember {
  const saving = new SavingMember(seed);
  saving.write();
  saving.settle();
  expect(saving.member.storage.indexSaver.isSaved).toBe(true);
  return saving;
}

/** Starts the member, which must have the right index and lose nothing. Returns whether it used a saved index. */
function restart(saving: SavingMember): boolean {
  const { revision } = saving.member.state;
  saving.open();
  const { state } = saving.member;
  expect(describeIndex(state)).toEqual(describeRebuiltIndex(state));
  saving.ready();
  expect([saving.member.state.revision, saving.world.fatal]).toEqual([revision, []]);
  return saving.startedFromIndex;
}

test("a small database gets no saved index", () => {
  const world = new World();
  const member = world.start();
  world.clock.run(3_000);
  expect([member.storage.indexSaver.isSaved, world.disk.list("/data/state-1")]).toEqual([
    false,
    ["state.db"],
  ]);
});

test("after a kill amid writes, compactions and rewrites of the index, every start uses the saved index", () => {
  const saving = saved();
  let killsDuringRewrite = 0;
  for (let round = 0; round < 12; round++) {
    saving.work(900 + round * 50);
    saving.write();
    killsDuringRewrite += Number(saving.indexFiles.length === 2);
    saving.world.crash(false);
    expect(restart(saving)).toBe(true);
    expect(saving.indexFiles).toHaveLength(1);
  }
  expect(killsDuringRewrite).toBeGreaterThan(1);
});

test("the index is correct after a power failure, whether or not the saved index is usable", () => {
  const outcomes = new Set<boolean>();
  for (let seed = 1; seed <= 10; seed++) {
    const saving = saved(seed);
    saving.work(900 + seed * 60);
    if (seed % 2 === 0) saving.world.clock.run(12_000);
    saving.world.crash();
    outcomes.add(restart(saving));
  }
  expect(outcomes.size).toBe(2);
});

test("a shutdown preserves the index, including one written while the member was idle", () => {
  const saving = saved();
  saving.world.clock.settle(saving.member.storage.indexSaver.discard());
  expect(saving.indexFiles).toEqual([]);
  saving.settle();
  saving.world.clock.settle(saving.member.stop());
  expect(restart(saving)).toBe(true);
});

test.each<[string, (content: Uint8Array<ArrayBuffer>, earlier: Uint8Array) => Uint8Array | void]>([
  ["with a flipped bit", (content) => void (content[content.length >> 1]! ^= 1)],
  ["with a huge block length", (content) => void content.fill(0xff, 4, 12)],
  ["that is truncated", (content) => content.subarray(0, -1)],
  ["that is empty", () => new Uint8Array(0)],
  ["that is stale", (_, earlier) => earlier],
  ["of another member", () => ((other) => other.world.disk.content(other.indexFiles[0]!))(saved(2))],
])("an index %s is rebuilt and saved again", (_, spoil) => {
  const saving = saved();
  const { disk } = saving.world;
  const [path] = saving.indexFiles as [string];
  const earlier = disk.content(path);
  saving.write(2);
  saving.world.clock.run(100);
  saving.world.crash(false);
  disk.damage(path, (content) => spoil(content, earlier)?.slice());
  expect(restart(saving)).toBe(false);
  expect(saving.messages).toContain("ignoring a saved key index");
  saving.settle();
  saving.world.crash(false);
  expect(restart(saving)).toBe(true);
});

test("on a full disk the index is deleted, writes continue, and it is saved again later", () => {
  const saving = saved();
  const { disk, clock } = saving.world;
  disk.budgetBytes = disk.usedBytes;
  clock.settle(saving.member.publish(["http://other:2379"]));
  clock.run(100);
  expect([saving.indexFiles, saving.member.storage.indexSaver.isSaved]).toEqual([[], false]);
  disk.budgetBytes = Infinity;
  clock.run(1_000);
  saving.write();
  clock.run(62_000);
  saving.world.crash(false);
  expect(restart(saving)).toBe(true);
});

test("a commit that failed on a full disk is not in the index after a restart", () => {
  const saving = saved();
  saving.write(2);
  saving.world.fillDataDisk(true);
  saving.world.clock.run(500);
  expect(saving.member.state.journal.commitRefused).toBe(true);
  saving.world.crash(false);
  saving.world.fillDataDisk(false);
  expect(restart(saving)).toBe(true);
});

test("a hung index sync blocks nothing", () => {
  const saving = saved();
  const { disk, clock } = saving.world;
  const open = disk.open.bind(disk);
  let hanging = 0;
  const sync = () => new Promise<void>(() => hanging++);
  disk.open = (path, mode) => (path.includes("index-") ? { ...open(path, mode), sync } : open(path, mode));
  saving.work(2_500);
  clock.settle(saving.member.stop());
  expect(hanging).toBeGreaterThan(0);
  expect(restart(saving)).toBe(true);
});

test("fatal corruption deletes the index, so the next start detects it again", () => {
  const saving = saved();
  saving.member.state.database.run("DELETE FROM revisions WHERE sequence = 1");
  saving.member.state.flush();
  saving.write(31);
  saving.world.clock.run(500);
  expect([saving.world.fatal, saving.indexFiles]).toEqual([[expect.any(DamagedStateError)], []]);
  saving.world.crash(false);
  expect(() => saving.open()).toThrow(DamagedStateError);
});
