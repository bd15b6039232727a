import { expect, test } from "bun:test";
import { join } from "node:path";
import { scratchDir } from "../../test/tools/server";
import { backupProgressKind, backupScheduleKind, scheduleName } from "../state/backup-records";
import { rebaseState } from "../state/restore/rebase";
import { openStateDatabase } from "../storage/sqlite";
import { Catalog } from "./catalog";
import { decodeManifest, encodeManifest } from "./manifest";
import type { RestoreSource } from "../destination/options";
import { compareDestinations } from "./other-destinations";
import { buildExactPoint, planRecovery, tryRecovery } from "./recovery";
import { bumpMin, revisionAbove, writeRestoreMark } from "./revision-bump";
import { pathOf } from "./segment";
import { TestCluster } from "./test-support";

type Named = Omit<RestoreSource, "destination">;

const folder = scratchDir("recovery");
const schedule = { keep: "2", logInterval: "1s" };
const dayMs = 24 * 3_600_000;
const silent = () => {};
let databases = 0;
const newPath = () => join(folder, String(databases++));

/** A cluster with one backup, and one write in the archived log. */
async function running(cluster = new TestCluster()) {
  const runner = cluster.elect(schedule);
  await runner.backUp();
  const write = async (key: string) => {
    cluster.put(key);
    await runner.archive(false);
  };
  await write("first");
  return { cluster, runner, write, series: cluster.progress!.series };
}

const planOf = ({ store }: TestCluster, named: Named = {}) =>
  planRecovery(new Catalog(store), { destination: store.destination, ...named });
const chosenBy = async (cluster: TestCluster, named?: Named) =>
  (await planOf(cluster, named)).plan.backup.series;
const trialOf = async (cluster: TestCluster, named?: Named) =>
  tryRecovery(cluster.store, (await planOf(cluster, named)).plan, folder, silent);

/** A restored cluster. Its clock is a year behind, so that times would give the wrong order. */
async function restoredFrom(old: TestCluster, named?: Named): Promise<TestCluster> {
  const { ancestors, marks } = await planOf(old, named);
  const { point } = await trialOf(old, named);
  const path = newPath();
  await buildExactPoint(new Catalog(old.store), point, path, silent);
  const database = openStateDatabase(path);
  const bumpRevision = revisionAbove(marks, old.nowMs) - point.revision;
  const lineage = { ancestors, isCopy: false };
  rebaseState(database, { founders: [], index: 0, term: 0, bumpRevision, markCompacted: true, lineage });
  return Object.assign(new TestCluster(old.files, database), { nowMs: old.nowMs - 365 * dayMs });
}

function filesOf({ files }: TestCluster, series: string, ending = ""): string[] {
  return [...files.keys()].filter((path) => path.includes(series) && path.endsWith(ending));
}

test("a series that has lost its manifest is not passed over, unlike an interrupted first backup", async () => {
  const first = await running();
  const second = await running(await restoredFrom(first.cluster));
  const { files } = second.cluster;
  for (const path of filesOf(second.cluster, second.series, ".json")) files.delete(path);
  await expect(planOf(second.cluster)).rejects.toThrow(`${second.series} (its manifests cannot be read)`);
  expect(await chosenBy(second.cluster, { series: first.series })).toBe(first.series);
  for (const path of filesOf(second.cluster, second.series, ".gz")) files.delete(path);
  expect(await chosenBy(second.cluster)).toBe(first.series);
});

test.each([0, 1])("a recovery has the whole log although listing %d of it is empty", async (bad) => {
  const { cluster } = await running();
  const { store } = cluster;
  const expected = (await planOf(cluster)).plan.segments;
  const list = store.list.bind(store);
  let count = 0;
  store.list = async (path) => (path !== "" && count++ === bad ? [] : list(path));
  expect([expected.length > 0, (await planOf(cluster)).plan.segments]).toEqual([true, expected]);
});

test("the newest series of a chain is chosen, also without a middle link", async () => {
  const parent = await running();
  const child = await running(await restoredFrom(parent.cluster));
  expect(await chosenBy(child.cluster)).toBe(child.series);
  const { cluster, series } = await running(await restoredFrom(child.cluster));
  expect(await chosenBy(cluster)).toBe(series);
  expect(await chosenBy(cluster, { series: parent.series })).toBe(series);
  for (const path of filesOf(cluster, child.series)) cluster.files.delete(path);
  expect(await chosenBy(cluster)).toBe(series);
});

test.each(["before", "after"])(
  "a series that is copied %s a change of destination is superseded",
  async (when) => {
    const { cluster, series: former } = await running();
    const { files, state } = cluster;
    const value = state.namedRecords.changeOf(backupProgressKind, "/former", cluster.progress, {
      ifVersion: 0,
      byMember: true,
    });
    cluster.apply({ operation: { case: "record", value } });
    cluster.progress = undefined;
    const copied = new Map(files);
    if (when === "after") files.clear();
    const { runner, series } = await running(cluster);
    await runner.tick();
    for (const [path, bytes] of copied) files.set(path, bytes);
    await runner.check(false);
    await runner.tick();
    expect([await chosenBy(cluster, { series: former }), await chosenBy(cluster)]).toEqual([series, series]);
    const { newest } = cluster.progress!;
    await runner.check(false);
    await runner.tick();
    expect(cluster.progress!.newest).toEqual(newest);
  },
);

test("a destination that is far behind another is refused, unless that one is unreadable", async () => {
  const { cluster, write } = await running();
  const { namedRecords } = cluster.state;
  const stored = {
    schedule: { ...schedule, when: "1h", to: ["/memory", "/other"], maxAge: "auto" },
    setAtMs: 0,
  };
  const asNew = { ifVersion: 0, byMember: true };
  for (const value of [
    namedRecords.changeOf(backupScheduleKind, scheduleName, stored, asNew),
    namedRecords.changeOf(backupProgressKind, "/other", cluster.progress, asNew),
  ])
    cluster.apply({ operation: { case: "record", value } });
  await write("at both");
  const behind = new TestCluster(new Map(cluster.files));
  const trial = await trialOf(behind);
  const compare = () => compareDestinations(behind.store, trial, folder, () => cluster.store);
  await write("a moment later");
  expect(await compare()).toEqual([]);
  cluster.nowMs += dayMs;
  await write("a day later");
  await expect(compare()).rejects.toThrow("/other has backups up to");
  cluster.step = () => Promise.reject(new Error("down"));
  expect(await compare()).toEqual(["cannot check whether /other has newer backups: down"]);
});

test("retention in a restored cluster keeps its parent's files", async () => {
  const parent = await running();
  const files = filesOf(parent.cluster, parent.series);
  const { cluster, runner, series } = await running(await restoredFrom(parent.cluster));
  for (let at = 0; at < 3; at++) await runner.backUp();
  expect(filesOf(cluster, series, ".db")).toHaveLength(2);
  expect(filesOf(cluster, parent.series)).toEqual(files);
});

test("if a cluster fails before its first backup, its parent is restored at a higher revision", async () => {
  const { cluster, series } = await running();
  const { nowMs } = cluster;
  const { marks } = await planOf(cluster);
  const first = revisionAbove(marks, nowMs);
  expect(first).toBeGreaterThanOrEqual(cluster.state.revision + bumpMin);
  // Without write access to the destination, only the clock separates the two.
  expect(revisionAbove(marks, nowMs + 60_000) - first).toBeGreaterThan(60 * 50_000);
  await writeRestoreMark(cluster.store, { revision: first, atMs: nowMs });
  cluster.files.set("20300101T000000Z-0000abcd-000000.db", Buffer.from("an unfinished upload"));
  const second = await planOf(cluster);
  expect(second.plan.backup.series).toBe(series);
  expect(second.warnings).toEqual([expect.stringContaining("wrote no backup to this destination")]);
  expect(revisionAbove(second.marks, 0)).toBe(first + bumpMin);
  expect(revisionAbove(second.marks, Date.UTC(9999, 0))).toBeLessThan(1e14);
});

test("two series restored from one parent require an explicit name, which then follows its chain", async () => {
  const parent = await running();
  const restored = [await restoredFrom(parent.cluster), await restoredFrom(parent.cluster)];
  const [one, other] = [await running(restored[0]), await running(restored[1])];
  const message = await planOf(one.cluster).then(String, String);
  for (const part of [one.series, other.series, `started from ${parent.series}`, "--restore-series"])
    expect(message).toContain(part);
  await expect(planOf(one.cluster, { series: parent.series })).rejects.toThrow("several series");
  const named = { series: one.series };
  const next = await running(await restoredFrom(one.cluster, named));
  expect(await chosenBy(next.cluster, named)).toBe(next.series);
});

test("a parent that was written to after the restore is not superseded", async () => {
  const parent = await running();
  const restored = await restoredFrom(parent.cluster);
  await parent.write("before the child's first backup");
  const child = await running(restored);
  await expect(planOf(child.cluster)).rejects.toThrow("several series");
  expect(await chosenBy(child.cluster, { series: child.series })).toBe(child.series);
  const { series, newest } = parent.cluster.progress!;
  const { name } = await parent.runner.backUp();
  // These flags may be left over from the child's recovery.
  await expect(planOf(child.cluster, { series })).rejects.toThrow(
    `for ${series}, also pass --restore-to-revision 3`,
  );
  for (const named of [{ backup: newest!.name }, { series, revision: 2 }])
    await expect(planOf(child.cluster, named)).rejects.toThrow(`newer data in series ${child.series}`);
  for (const named of [{ backup: name }, { series, revision: 3 }])
    expect(await chosenBy(child.cluster, named)).toBe(series);
});

test("a restore of an earlier point supersedes its parent, and its flag cannot discard the result", async () => {
  const parent = await running();
  const backup = parent.cluster.progress!.newest!.name;
  await parent.write("unwanted");
  const child = await running(await restoredFrom(parent.cluster, { revision: 2 }));
  expect(child.cluster.state.sizes().keys).toBe(1);
  expect(await chosenBy(child.cluster)).toBe(child.series);
  for (const named of [{ backup }, { series: parent.series, revision: 2 }])
    await expect(planOf(child.cluster, named)).rejects.toThrow(`newer data in series ${child.series}`);
  await expect(planOf(child.cluster, { revision: 2 })).rejects.toThrow("cannot restore revision 2");
  const { marks } = await planOf(child.cluster);
  expect(revisionAbove(marks, 0)).toBe(child.cluster.state.revision + bumpMin);
});

test("a point from before a recovery is restored once the files that the refusal names are moved", async () => {
  const parent = await running();
  const named = { backup: parent.cluster.progress!.newest!.name };
  const child = await running(await restoredFrom(parent.cluster));
  const { cluster } = await running(await restoredFrom(child.cluster));
  const refusal = await planOf(cluster, named).catch(String);
  const [, list = ""] =
    /move all files and directories with (.+) in their name/.exec(refusal as string) ?? [];
  expect(list.split(" or ")).toHaveLength(2);
  for (const path of list.split(" or ").flatMap((series) => filesOf(cluster, series)))
    cluster.files.delete(path);
  expect((await trialOf(cluster, named)).point.backup).toBe(named.backup);
});

test("the series that --force-new-cluster starts supersedes the old one, until that is written to", async () => {
  const original = await running();
  const copy = original.cluster.clone();
  await original.write("only in the old series");
  copy.forcedAtIndex = copy.state.appliedIndex;
  const { series } = await running(copy);
  expect(series).not.toBe(original.series);
  expect(await chosenBy(copy)).toBe(series);
  await original.write("the original still runs");
  await expect(planOf(copy)).rejects.toThrow("several series");
});

test("a cluster restored from a snapshot file continues the series that the snapshot names, once it is resumed", async () => {
  const parent = await running();
  const change = parent.cluster.state.namedRecords.changeOf(
    backupProgressKind,
    "/memory",
    parent.cluster.progress,
    {
      byMember: true,
    },
  );
  parent.cluster.apply({ operation: { case: "record", value: change } });
  await parent.write("second");
  const path = newPath();
  await buildExactPoint(
    new Catalog(parent.cluster.store),
    (await trialOf(parent.cluster)).point,
    path,
    silent,
  );
  const database = openStateDatabase(path);
  rebaseState(database, { founders: [], index: 0, term: 0, bumpRevision: 0, markCompacted: false });
  const restored = new TestCluster(parent.cluster.files, database);
  await expect(running(restored)).rejects.toThrow("are paused");
  restored.progress = { ...restored.progress!, standing: undefined };
  const child = await running(restored);
  expect(await chosenBy(child.cluster)).toBe(child.series);
});

test("an empty destination, unrelated series and series without ancestors are refused", async () => {
  await expect(planOf(new TestCluster())).rejects.toThrow("/memory contains no backups");
  const parent = await running();
  const { cluster, series } = await running(await restoredFrom(parent.cluster));
  // As release 0.2.0 writes them.
  for (const path of filesOf(cluster, series, ".json")) {
    const { ancestors: _ancestors, ...backup } = decodeManifest(path, cluster.files.get(path)!);
    cluster.files.set(path, encodeManifest(backup));
  }
  await expect(planOf(cluster)).rejects.toThrow(new RegExp(`${parent.series} \\(revision 2 at .*${series}`));
  await expect(planOf(cluster, { series: "0000abcd" })).rejects.toThrow(`only of ${parent.series}`);
  expect(await chosenBy(cluster, { series })).toBe(series);
});

test.each([
  [".json", "alter", "its manifests cannot be read"],
  [".db", "alter", "has no intact earlier backup"],
  [".db", "delete", "contains no backups of series"],
])(
  "a newest series whose only %s file is lost (%s) is not replaced by its parent",
  async (ending, harm, text) => {
    const { cluster, series } = await running(await restoredFrom((await running()).cluster));
    const [path] = filesOf(cluster, series, ending);
    if (harm === "delete") cluster.files.delete(path!);
    else cluster.files.get(path!)![40]! ^= 1;
    await expect(trialOf(cluster)).rejects.toThrow(text);
  },
);

test("a damaged newest backup is bypassed through the log, and a gap in the log is refused", async () => {
  const { cluster, runner, write } = await running();
  const older = cluster.progress!.newest!.name;
  const { name } = await runner.backUp();
  for (const key of ["a", "b", "c"]) await write(key);
  cluster.files.get(`${name}.db`)![40]! ^= 1;
  const { point, warnings } = await trialOf(cluster);
  expect([point.backup, point.revision, warnings.length]).toEqual([older, 5, 1]);
  await buildExactPoint(new Catalog(cluster.store), point, newPath(), silent);
  cluster.files.delete(pathOf((await cluster.contents()).segments.at(-2)!));
  await expect(planOf(cluster)).rejects.toThrow("--to-revision 3");
  expect((await trialOf(cluster, { revision: 3 })).point.revision).toBe(3);
});

test("a restore point ignores later files, and is rejected if it yields a different state", async () => {
  const { cluster, write } = await running();
  const { point } = await trialOf(cluster);
  const build = () => buildExactPoint(new Catalog(cluster.store), point, newPath(), silent);
  await write("later");
  await build();
  for (const segment of (await cluster.contents()).segments) cluster.files.delete(pathOf(segment));
  await expect(build()).rejects.toThrow("differs from the selected state");
});

test("a lost newest snapshot blocks a recovery until it is replaced", async () => {
  const { cluster, runner } = await running();
  cluster.nowMs += 60_000;
  cluster.put("only in the newest backup");
  cluster.files.delete(`${(await runner.backUp()).name}.db`);
  cluster.step = (what) => what.startsWith("write") && Promise.reject(new Error("full"));
  await expect(runner.backUp()).rejects.toThrow("full");
  await expect(planOf(cluster)).rejects.toThrow("is missing");
  cluster.step = silent;
  const { name } = await runner.backUp();
  expect((await planOf(cluster)).plan.backup.name).toBe(name);
});

test("a kept revision does not select an idle parent after retention has removed its older files", async () => {
  const parent = await running();
  const named = { series: parent.series, revision: 2 };
  const child = await running(await restoredFrom(parent.cluster, named));
  for (let at = 0; at < 3; at++) await parent.runner.backUp();
  await expect(planOf(child.cluster, named)).rejects.toThrow(`newer data in series ${child.series}`);
  expect(await chosenBy(child.cluster, { backup: parent.cluster.progress!.newest!.name })).toBe(
    parent.series,
  );
});

test("the second rebase of an offline restore keeps the later recipients", () => {
  const database = openStateDatabase(":memory:");
  const lastRecipients = { recipients: ["later"], recipientChanges: 1, takenAtMs: 1 };
  for (const lineage of [{ ancestors: [{ series: "0000abcd" }], lastRecipients }, undefined])
    rebaseState(database, {
      founders: [],
      index: 0,
      term: 0,
      bumpRevision: 0,
      markCompacted: false,
      lineage,
    });
  expect(new TestCluster(undefined, database).state.lineage).toMatchObject({ lastRecipients });
});
