import { expect, test } from "bun:test";
import { mkdtempSync, rmSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { BackupError } from "../destination/backup-error";
import { buildDatabase } from "./replay";
import { planRestore, spansOf } from "./restore-plan";
import { probe } from "../destination/checked";
import { TestCluster } from "./test-support";

const hourMs = 3_600_000;

async function started(logInterval: string) {
  const cluster = new TestCluster();
  const schedule = { keep: "2", logInterval };
  const runner = cluster.elect(schedule);
  for (const _ of [1, 2]) {
    await runner.backUp();
    cluster.put("shared");
    await runner.archive(false);
  }
  return { cluster, runner, schedule, series: cluster.progress!.series };
}

test.each(["off", "1s"])(
  "a clone that finds the original's files deletes none (log archive: %s)",
  async (logInterval) => {
    const { cluster, runner, schedule, series } = await started(logInterval);
    const clone = cluster.clone();
    cluster.put("original");
    await (logInterval === "off" ? runner.backUp() : runner.archive(false));
    const files = [...cluster.files.keys()];
    // The clone's log is the longer one, so the indexes alone do not show the fork.
    const other = clone.elect(schedule);
    for (let at = 0; at < 20; at++) clone.put("clone");
    for (let at = 0; at < 4; at++) await other.backUp();
    expect([...cluster.files.keys()].filter((file) => file.includes(series))).toEqual(files);
    expect(clone.progress?.notice).toContain("this cluster did not write");
    expect(clone.warnings).toEqual(["starting a new backup series"]);
    expect((await runner.backUp()).series).toBe(series);
  },
);

test.each(["backup", "archive", "check"])(
  "the original cluster keeps a clone's files during its next %s",
  async (work) => {
    const { cluster, runner, schedule, series } = await started("1s");
    const clone = cluster.clone();
    const other = clone.elect(schedule);
    clone.put("clone");
    await other.archive(false);
    const files = [...cluster.files.keys()];
    for (let at = 0; at < 20; at++) cluster.put("original");
    await (work === "backup"
      ? runner.backUp()
      : work === "check"
        ? runner.check(false)
        : runner.archive(false));
    expect(cluster.progress?.notice).toContain(`replaced series ${series}`);
    await runner.tick();
    await runner.tick();
    expect([...cluster.files.keys()].filter((file) => file.includes(series))).toEqual(files);
    expect(spansOf(await cluster.contents())).toContainEqual(
      expect.objectContaining({ series: cluster.progress!.series, untilRevision: cluster.state.revision }),
    );
  },
);

test("a log that two clusters wrote at the same time is not replayed as one history", async () => {
  const { cluster, runner, schedule } = await started("1s");
  const clone = cluster.clone();
  const other = clone.elect(schedule);
  cluster.put("original");
  cluster.step = (what) => {
    if (!what.startsWith("write")) return undefined;
    // With these writes, the mixed history would end at the revision that the clone's segment names.
    for (const key of ["clone 1", "clone 2"]) clone.put(key);
    return other.archive(false);
  };
  cluster.apply(undefined);
  await runner.archive(false);
  const plan = planRestore("/memory", await cluster.contents(), {});
  const folder = mkdtempSync(join(tmpdir(), "keelson-ownership-"));
  const restored = buildDatabase(cluster.store, plan, join(folder, "state"), () => {});
  await expect(restored.finally(() => rmSync(folder, { recursive: true }))).rejects.toThrow("two clusters");
});

test("another cluster's running upload is not removed as a leftover", async () => {
  const { cluster, runner, series } = await started("off");
  const upload = `20300101T000001Z-${series}-abcdef.db.part`;
  cluster.files.set(upload, Buffer.from("half"));
  cluster.nowMs += hourMs;
  await runner.backUp();
  expect(cluster.files.has(upload)).toBe(true);
});

test("a series of an older release is continued and pruned, also beyond the recent claims", async () => {
  const { cluster, schedule, series } = await started("1s");
  const { beganAtMs, newest } = cluster.progress!;
  cluster.progress = { series, beganAtMs, newest: newest! };
  const runner = cluster.elect({ ...schedule, keep: "30" });
  for (let at = 0; at < 35; at++) await runner.backUp();
  expect((await cluster.contents()).backups.map((backup) => backup.series)).toEqual(Array(30).fill(series));
});

test("without permission to delete, backups continue after a failed upload", async () => {
  const { cluster, runner } = await started("off");
  let failures = 1;
  cluster.step = (what) => {
    if (what.startsWith("remove")) throw new BackupError("unavailable", "access denied");
    if (/^write .*json$/.test(what) && failures-- > 0) throw new BackupError("unavailable", "503");
  };
  await expect(runner.backUp()).rejects.toThrow("503");
  await probe(cluster.store);
  const { name } = await runner.backUp();
  expect(cluster.health()).toMatchObject({
    newest: { name },
    overdue: false,
    failing: false,
    problem: "cannot remove old backups: access denied",
  });
  expect(cluster.warnings).toContain("cannot remove incomplete backups");
  cluster.step = () => {};
  await runner.backUp();
  // Two backups, the lease, and the file of the probe.
  expect([cluster.files.size, cluster.health().problem]).toEqual([6, undefined]);
});
