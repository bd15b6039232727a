import { describe, expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { setImmediate as yieldTurn } from "node:timers/promises";
import { refuse } from "../base/errors";
import { BackupError } from "../destination/backup-error";
import { checkIntervalMs } from "./checker";
import { endOf, planRestore } from "./restore-plan";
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

test("a modified manifest is detected even if it was read before", async () => {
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

test("a newer manifest without its snapshot raises the alarm, because it blocks a restore", async () => {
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

test("a manual check on a new leader first replaces the missing tail of the log", async () => {
  const { cluster } = await archived();
  for (const path of cluster.files.keys()) if (path.includes("-r4-")) cluster.files.delete(path);
  await cluster.elect({ logInterval: "1s" }).check(true);
  expect(cluster.health().failing).toBe(false);
  expect(endOf(planRestore("/memory", await cluster.contents(), {})).revision).toBe(4);
});

test.each(["tick", "check"])(
  "after the store is replaced, the next %s takes a backup, and the destination is unconfirmed until then",
  async (trigger) => {
    const cluster = new TestCluster();
    const runner = cluster.elect({ logInterval: "1h" });
    for (let ticks = 0; ticks < 2; ticks++) await runner.tick();
    cluster.apply({ operation: { case: "restore", value: { id: "a" } } });
    cluster.put("a");
    const problems: unknown[] = [];
    cluster.step = (what) => /^write .*db$/.test(what) && problems.push(cluster.health());
    await (trigger === "tick" ? runner.tick() : runner.check(true));
    expect(problems).toMatchObject([
      { failing: false, unconfirmed: true, problem: expect.stringContaining("has a gap") },
    ]);
    expect(cluster.health()).toMatchObject({ failing: false, newest: { revision: 2 } });
  },
);

test("a damaged backup that the previous leader did not record is not adopted", async () => {
  const { cluster, runner } = await archived();
  cluster.nowMs += 3_600_000;
  cluster.step = (what) => void (/^write .*\.json$/.test(what) && cluster.term++);
  await runner.tick();
  cluster.step = () => {};
  const damaged = [...cluster.files.keys()].findLast((path) => path.endsWith(".db"))!;
  harms.altered(cluster.files, damaged);
  const next = cluster.elect();
  await next.check(true);
  await next.tick();
  expect(cluster.health().failing).toBe(false);
  expect(`${planRestore("/memory", await cluster.contents(), {}).backup.name}.db`).not.toBe(damaged);
});

test("a new backup does not clear the alarm while a damaged manifest blocks a restore", async () => {
  const { cluster, runner } = await archived();
  harms.altered(cluster.files, `${cluster.progress!.newest!.name}.json`);
  await runner.check(true);
  // Within the same second, the names do not show which backup is newer.
  await runner.backUp();
  const contents = await cluster.contents();
  expect(() => planRestore("/memory", contents, {})).toThrow("is truncated or corrupt");
  expect(cluster.health().unrestorable).toBe(true);
  cluster.nowMs += 1_000;
  await runner.archive(true);
  await runner.tick();
  expect(cluster.health().failing).toBe(false);
});

test("the newest snapshot is kept until it is replaced, even if its manifest is missing", async () => {
  const { cluster, runner } = await archived();
  const { name } = cluster.progress!.newest!;
  cluster.files.delete(`${name}.json`);
  cluster.step = (what) => {
    if (what.startsWith("write")) throw new BackupError("unavailable", "permission denied");
  };
  await expect(runner.backUp()).rejects.toThrow("permission denied");
  expect(cluster.files.has(`${name}.db`)).toBe(true);
});

describe("a snapshot that is too large to be read by every check", () => {
  async function large() {
    const cluster = new TestCluster();
    for (let at = 0; at < 9; at++) cluster.put(`key ${at}`, "v".repeat(1024 ** 2));
    const runner = cluster.elect();
    return { cluster, runner, path: `${(await runner.backUp()).name}.db` };
  }

  test("is reported as truncated by the next check", async () => {
    const { cluster, runner, path } = await large();
    cluster.files.set(path, cluster.files.get(path)!.subarray(0, -1));
    await runner.check(false);
    expect(cluster.health()).toMatchObject({ unrestorable: true, problem: expect.stringContaining(path) });
  });

  test("is verified on schedule despite leader changes", async () => {
    const { cluster, path } = await large();
    harms.altered(cluster.files, path);
    cluster.nowMs += 2 * checkIntervalMs;
    await cluster.elect().check(false);
    expect(cluster.health()).toMatchObject({ unrestorable: true, problem: expect.stringContaining(path) });
  });
});

describe("a destination that responds slowly", () => {
  /** Holds the reads of some files. The returned function waits for such reads, and lets them continue. */
  function holdReads(cluster: TestCluster, ending: string) {
    const held = new Map<string, () => void>();
    cluster.step = (what) =>
      what.startsWith("read") && what.endsWith(ending)
        ? new Promise<void>((resolve) => held.set(what, resolve))
        : undefined;
    return async function release(): Promise<string[]> {
      do await yieldTurn();
      while (held.size === 0);
      const reads = [...held];
      held.clear();
      for (const [, resume] of reads) resume();
      return reads.map(([what]) => what);
    };
  }

  async function withSegments(count: number, value: () => string) {
    const { cluster, runner } = await archived();
    for (let at = 0; at < count; at++) {
      cluster.put("key", value());
      await runner.archive(false);
    }
    return { cluster, runner, paths: [...cluster.files.keys()].filter((path) => path.endsWith(".gz")) };
  }

  /** The number of segments that a check reads in each round trip. */
  async function roundTrips({ cluster, runner, paths }: Awaited<ReturnType<typeof withSegments>>) {
    const release = holdReads(cluster, ".gz");
    const checked = runner.check(true);
    const rounds: string[][] = [];
    while (rounds.flat().length < paths.length) rounds.push(await release());
    await checked;
    expect(rounds.flat().sort()).toEqual(paths.map((path) => `read ${path}`).sort());
    return rounds.map((reads) => reads.length);
  }

  test("has its small segments read concurrently", async () => {
    const rounds = await roundTrips(await withSegments(38, () => "small"));
    expect(rounds).toEqual([1, 8, 8, 8, 8, 8]);
  });

  test("has its large segments read one at a time", async () => {
    const rounds = await roundTrips(await withSegments(9, () => randomBytes(200_000).toString("hex")));
    // A check resumes where the previous one ended, so it reads the nine large segments first.
    expect(rounds.slice(0, 9)).toEqual(Array(9).fill(1));
  });

  test.each([1, 8, 40])("has its damage in segment %i found", async (at) => {
    const { cluster, runner, paths } = await withSegments(38, () => "small");
    harms.altered(cluster.files, paths[at]!);
    await runner.check(true);
    expect(cluster.health()).toMatchObject({
      unrestorable: true,
      problem: expect.stringContaining(paths[at]!),
    });
  });

  test("is checked once more for all requests that arrive during a check", async () => {
    const { cluster, runner } = await archived();
    let reads = 0;
    const later: Promise<void>[] = [];
    const path = `${cluster.progress!.newest!.name}.db`;
    cluster.step = (what) => {
      if (what !== `read ${path}` || ++reads > 1) return;
      for (let at = 0; at < 20; at++) later.push(runner.check(true));
    };
    await runner.check(true);
    await Promise.all(later);
    expect(reads).toBe(2);
  });

  test.each([
    ["is due", (cluster: TestCluster) => (cluster.nowMs += 3_600_000)],
    [
      "ends a gap",
      (cluster: TestCluster) => cluster.apply({ operation: { case: "restore", value: { id: "a" } } }),
    ],
  ])("gets a backup that %s, although a check is always running", async (_reason, cause) => {
    const { cluster, runner } = await archived();
    const { name } = cluster.progress!.newest!;
    const { promise: isAnswered, resolve: answer } = Promise.withResolvers<void>();
    cluster.step = (what) => (what === `read ${name}.db` ? isAnswered : undefined);
    const checked = runner.check(true);
    cause(cluster);
    const ticked = runner.tick();
    await yieldTurn();
    answer();
    await Promise.all([checked, ticked]);
    expect(cluster.progress!.newest!.name).not.toBe(name);
  });
});
