import { expect, test } from "bun:test";
import { refuse } from "../base/errors";
import { BackupError } from "./backup-error";
import { checkIntervalMs } from "./checker";
import { planRestore } from "./restore-plan";
import { TestCluster } from "./test-support";

async function archived() {
  const cluster = new TestCluster();
  const runner = cluster.elect({ logInterval: "1s" });
  await runner.tick();
  for (const key of ["a", "b", "c"]) {
    cluster.put(key);
    await runner.archive(false);
  }
  await runner.tick();
  expect(cluster.health()).toMatchObject({ overdue: false, problem: undefined });
  return { cluster, runner };
}

const harms = {
  deleted: (files: Map<string, Buffer>, path: string) => files.delete(path),
  altered: (files: Map<string, Buffer>, path: string) => files.get(path)!.fill(7, 30, 34),
};

test.each([
  ["deleted", ".db", 0],
  ["deleted", ".json", 0],
  ["deleted", ".gz", 1],
  ["deleted", ".gz", -1],
  ["altered", ".db", 0],
  ["altered", ".gz", 1],
] as const)("a %s %s file (%i) raises the alarm until a new backup is taken", async (harm, ending, at) => {
  const { cluster, runner } = await archived();
  harms[harm](cluster.files, [...cluster.files.keys()].filter((path) => path.endsWith(ending)).at(at)!);
  cluster.nowMs += checkIntervalMs;
  await runner.tick();
  expect(cluster.health()).toMatchObject({ overdue: true, unrestorable: true, newest: undefined });
  await runner.tick();
  await runner.check(true);
  expect(cluster.health()).toMatchObject({ overdue: false, problem: undefined, newest: { revision: 4 } });
  expect(planRestore("/memory", await cluster.contents(), {}).backup.revision).toBe(4);
});

test("an altered manifest is found although it was read before", async () => {
  const { cluster, runner } = await archived();
  const manifest = `${cluster.progress!.newest!.name}.json`;
  harms.altered(cluster.files, manifest);
  await runner.check(true);
  expect(cluster.health()).toMatchObject({ overdue: true, problem: expect.stringContaining(manifest) });
});

test("a quorum that is slow to answer does not raise the alarm", async () => {
  const { cluster, runner } = await archived();
  cluster.step = () => {
    cluster.step = () => {};
    throw refuse("timeout");
  };
  await expect(runner.check(true)).rejects.toThrow();
  expect(cluster.health()).toMatchObject({ overdue: false, problem: undefined });
});

test("a newer manifest without its snapshot raises the alarm, because it makes a restore refuse", async () => {
  const { cluster, runner } = await archived();
  cluster.nowMs += 60_000;
  // The leader stores the backup, but does not get to record it.
  cluster.step = (what) => void (/^write .*\.json$/.test(what) && cluster.term++);
  await expect(runner.backUp()).rejects.toThrow();
  cluster.step = () => {};
  cluster.files.delete([...cluster.files.keys()].findLast((path) => path.endsWith(".db"))!);
  const next = cluster.elect();
  const restore = async () => planRestore("/memory", await cluster.contents(), {});
  await expect(restore()).rejects.toThrow("is missing");
  await next.check(true);
  expect(cluster.health()).toMatchObject({ unrestorable: true });
  await next.tick();
  await next.check(true);
  expect(cluster.health()).toMatchObject({ overdue: false, problem: undefined });
  expect((await restore()).backup.name).toBe(cluster.progress!.newest!.name);
});

test("an unreachable destination raises the alarm as soon as archiving fails, and needs no new backup", async () => {
  const { cluster, runner } = await archived();
  const { newest } = cluster.health();
  cluster.step = (what) => {
    if (what !== "confirm") throw new BackupError("unavailable", "timed out");
  };
  cluster.put("d");
  for (const isAlarm of [false, true]) {
    cluster.nowMs += 1_000;
    await runner.tick();
    expect(cluster.health()).toMatchObject({ overdue: isAlarm, failing: true, problem: "timed out" });
  }
  cluster.step = () => {};
  cluster.nowMs += 5_000;
  await runner.tick();
  expect(cluster.health()).toMatchObject({ overdue: false, failing: false, newest });
});
