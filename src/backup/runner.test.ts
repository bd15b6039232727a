import { expect, test } from "bun:test";
import { BackupError } from "../destination/backup-error";
import { planRestore, spansOf } from "./restore-plan";
import type { Runner } from "./runner";
import { TestCluster } from "./test-support";

const hourMs = 3_600_000;
const archiving = { logInterval: "1s" };

test("a leader deposed while stalled at any step neither skips nor duplicates a run", async () => {
  for (let stallAt = 0; ; stallAt++) {
    const cluster = new TestCluster();
    const old = cluster.elect();
    await old.tick();
    const firstMs = cluster.nowMs;
    cluster.nowMs += hourMs;
    let steps = 0;
    cluster.step = () => (steps++ === stallAt ? cluster.elect().tick() : undefined);
    await old.tick();
    if (cluster.term === 1) return expect(stallAt).toBeGreaterThan(7);
    expect(cluster.progress?.doneUntilMs).toBe(cluster.nowMs);
    const next = cluster.elect();
    await next.tick();
    cluster.nowMs += hourMs;
    await next.tick();
    const runs = (await cluster.contents()).backups.map(({ dueAtMs = 0 }) => (dueAtMs - firstMs) / hourMs);
    // Three backups with their manifests, and the lease.
    expect([stallAt, runs, cluster.files.size]).toEqual([stallAt, [2, 1, 0], 7]);
  }
});

test("one backup covers all missed runs, and a clock that was years ahead does not block backups", async () => {
  const cluster = new TestCluster();
  const runner = cluster.elect({ keep: "10" });
  for (const [at, hours] of [0, 50, 90_000, -90_000, 1].entries()) {
    cluster.nowMs += hours * hourMs;
    await runner.tick();
    await runner.tick();
    expect((await cluster.contents()).backups).toHaveLength(at + 1);
  }
});

test("an upload that fails verification is retried with backoff, and no old backup is pruned", async () => {
  const cluster = new TestCluster();
  const runner = cluster.elect({ keep: "1" });
  await runner.tick();
  const good = [...cluster.files.keys()];
  const dueMs = (cluster.nowMs += hourMs);
  const attempts: number[] = [];
  const altered = new Set<string>();
  cluster.step = (what) => {
    if (!/^read .*db$/.test(what) || good.includes(what.slice(5)) || altered.has(what)) return;
    altered.add(what);
    attempts.push((cluster.nowMs - dueMs) / 1_000);
    cluster.files.get(what.slice(5))![100]! ^= 1;
  };
  for (; cluster.nowMs < dueMs + 15_000; cluster.nowMs += 1_000) await runner.tick();
  expect(attempts).toEqual([0, 1, 3, 7]);
  expect(cluster.progress?.backupProblem).toContain("is corrupt");
  expect([...cluster.files.keys()]).toEqual(good);
  cluster.step = () => {};
  await runner.tick();
  expect(cluster.progress).toMatchObject({ backupProblem: undefined, doneUntilMs: cluster.nowMs });
});

test("retention removes old backups with their log, and keeps unrelated files", async () => {
  const cluster = new TestCluster();
  await cluster.elect().tick();
  cluster.files.set("notes.db", Buffer.from("mine"));
  const others = [...cluster.files.keys()];
  cluster.progress = undefined;
  const runner = cluster.elect({ keep: "2", ...archiving });
  for (let run = 0; run < 6; run++) {
    await runner.backUp();
    cluster.put("a");
    await runner.archive(false);
  }
  const contents = await cluster.contents();
  expect(contents.backups.map(({ revision }) => revision)).toEqual([6, 5, 1]);
  expect(contents.segments.map(({ revision }) => revision)).toEqual([5, 6, 7]);
  expect(spansOf(contents)).toMatchObject([{ fromRevision: 5, untilRevision: 7 }]);
  expect(others.filter((file) => !cluster.files.has(file))).toEqual([]);
});

test("an idle cluster archives nothing, and an outage leaves no gap", async () => {
  const cluster = new TestCluster();
  const runner = cluster.elect(archiving);
  await runner.tick();
  await runner.tick();
  cluster.step = (what) => {
    if (what.startsWith("write")) throw new BackupError("unavailable", "no room");
  };
  await runner.archive(false);
  cluster.put("a");
  await expect(runner.archive(false)).rejects.toThrow("no room");
  expect(cluster.progress?.archiveProblem).toBe("no room");
  cluster.step = () => {};
  await cluster.elect(archiving).tick();
  expect(cluster.progress?.archiveProblem).toBeUndefined();
  expect(spansOf(await cluster.contents())).toMatchObject([{ fromRevision: 1, untilRevision: 2 }]);
});

test.each<[string, number, (cluster: TestCluster) => unknown]>([
  ["the log was truncated", 1, (cluster) => (cluster.log.firstIndex = cluster.entries.length + 1)],
  [
    "the store was replaced",
    1,
    (cluster) => cluster.apply({ operation: { case: "restore", value: { id: "a" } } }),
  ],
  ["the log has forked", 2, (cluster) => cluster.entries.at(-2)!.data.fill(50, -1)],
  ["its tail is damaged", 2, (cluster) => [...cluster.files.values()].at(-1)!.fill(0)],
])("archiving continues from a new backup when %s", async (event, seriesCount, happen) => {
  const cluster = new TestCluster();
  const first = cluster.elect(archiving);
  await first.tick();
  cluster.put("a");
  await first.tick();
  cluster.put("b");
  happen(cluster);
  const second = cluster.elect(archiving);
  for (let ticks = 0; ticks < 3; ticks++) await second.tick();
  cluster.put("c");
  await second.archive(false);
  const spans = spansOf(await cluster.contents());
  expect(spans).toMatchObject([
    { fromRevision: 3, untilRevision: 4 },
    { fromRevision: 1, untilRevision: event === "the store was replaced" ? 3 : 2 },
  ]);
  expect(new Set(spans.map(({ series }) => series)).size).toBe(seriesCount);
});

test("a backup that its leader did not record ends a gap, and is checked", async () => {
  const cluster = new TestCluster();
  const first = cluster.elect(archiving);
  await first.tick();
  await first.tick();
  const recorded = cluster.progress!.newest!.name;
  cluster.apply({ operation: { case: "restore", value: { id: "a" } } });
  cluster.step = (what) => /^write .*\.json$/.test(what) && cluster.term++;
  await Promise.allSettled([first.archive(false)]);
  cluster.step = () => {};

  const next = cluster.elect(archiving);
  cluster.put("a");
  await next.archive(false);
  await next.check(true);
  const { backup, segments } = planRestore("/memory", await cluster.contents(), {});
  expect(backup.name).not.toBe(recorded);
  expect(segments.at(-1)).toMatchObject({ revision: cluster.state.revision });
  expect(cluster.health()).toMatchObject({ newest: { name: recorded }, failing: false, problem: undefined });

  for (const ending of ["db", "json"]) cluster.files.delete(`${backup.name}.${ending}`);
  await next.check(true);
  expect(cluster.health().unrestorable).toBe(true);
});

test("retention keeps the backups that ended gaps in the log, up to a limit", async () => {
  const cluster = new TestCluster();
  const runner = cluster.elect({ ...archiving, keep: "daily=2" });
  await runner.tick();
  cluster.nowMs += 24 * hourMs;
  for (const id of "abcd") {
    cluster.apply({ operation: { case: "restore", value: { id } } });
    for (let ticks = 0; ticks < 3; ticks++) await runner.tick();
    const fromRevision = cluster.state.revision;
    cluster.put(id);
    await runner.archive(false);
    await runner.backUp();
    expect(spansOf(await cluster.contents())[0]).toMatchObject({ fromRevision });
  }
  expect((await cluster.contents()).backups).toHaveLength(4);
});

test("a rolled-back cluster keeps its new backups and those of the lost history", async () => {
  const lost = new TestCluster();
  for (let at = 0; at < 10; at++) lost.put("a");
  const before = await lost.elect({ keep: "1" }).backUp();
  const cluster = new TestCluster();
  for (const [path, file] of lost.files) cluster.files.set(path, file);
  cluster.progress = lost.progress;
  cluster.nowMs += hourMs;
  const after = await cluster.elect({ keep: "1" }).backUp();
  expect((await cluster.contents()).backups).toEqual([after, before]);
  expect(cluster.progress).toMatchObject({ series: after.series, newest: { name: after.name } });
});

test.each([".json", ".gz"])(
  "a deposed leader that cannot read back its %s file leaves it for the next leader to use",
  async (ending) => {
    const cluster = new TestCluster();
    const schedule = { keep: "1", ...archiving };
    const work = (runner: Runner) => (ending === ".gz" ? runner.archive(false) : runner.tick());
    const old = cluster.elect(schedule);
    await old.tick();
    cluster.put("a");
    cluster.nowMs += hourMs;
    cluster.step = async (what) => {
      if (!what.startsWith("read") || !what.endsWith(ending)) return;
      cluster.step = () => {};
      await work(cluster.elect(schedule));
      throw new BackupError("unavailable", "no answer");
    };
    await work(old).catch(() => {});
    expect(cluster.term).toBe(2);
    expect(spansOf(await cluster.contents())).toMatchObject([{ untilRevision: 2 }]);
  },
);
