import { expect, test } from "bun:test";
import { Catalog } from "./catalog";
import { planRecovery } from "./recovery";
import { TestCluster } from "./test-support";

const dayMs = 24 * 3_600_000;

/** A cluster with a backup and a lease, and a clone that was forced to continue alone. */
async function forked() {
  const original = new TestCluster();
  const runner = original.elect();
  await runner.backUp();
  await runner.markAsRunning();
  const forced = original.clone();
  forced.forcedAtIndex = forced.state.appliedIndex;
  const renew = (): Promise<void> => {
    original.nowMs += 30_000;
    return runner.markAsRunning();
  };
  return { original, runner, forced, renew };
}

test("a rehearsal beside an idle original writes nothing", async () => {
  const { original, forced, renew } = await forked();
  const files = [...original.files.keys()];
  forced.step = (what) => what === "pause" && forced.nowMs >= original.nowMs + 30_000 && renew();
  await expect(forced.elect().backUp()).rejects.toThrow("may still be running");
  expect(forced.health()).toMatchObject({ paused: true, failing: true, newest: undefined });
  expect([...original.files.keys()]).toEqual(files);
});

test.each([
  ["at once", 0, 45],
  ["with a clock that is a minute ahead", 60_000, 45],
  ["a day later", dayMs, 0],
  ["with a clock that is a day behind", -dayMs, 45],
])("a recovery %s waits only for the lease of the lost original", async (_, laterMs, waitSeconds) => {
  const { original, forced } = await forked();
  forced.nowMs += laterMs;
  const startMs = forced.nowMs;
  expect((await forced.elect().backUp()).series).not.toBe(original.progress!.series);
  expect(Math.round((forced.nowMs - startMs) / 1_000)).toBe(waitSeconds);
});

test("a recovered cluster stops at its next check if the original returns", async () => {
  const { forced, renew } = await forked();
  const runner = forced.elect();
  await runner.backUp();
  await runner.check(false);
  await renew();
  await expect(runner.check(false)).rejects.toThrow("are paused");
});

test("a recovery from a series without a lease writes nothing, because its cluster may be running", async () => {
  const { original, forced } = await forked();
  original.files.delete(`lease-${original.progress!.series}.txt`);
  await expect(forced.elect().backUp()).rejects.toThrow("are paused");
});

test("an idle original that returns after a recovery is not superseded, and names the other series", async () => {
  const { original, runner, forced, renew } = await forked();
  const chosen = () => planRecovery(new Catalog(original.store), { destination: "/memory" });
  const { series } = await forced.elect().backUp();
  expect((await chosen()).plan.backup.series).toBe(series);
  await renew();
  await expect(chosen()).rejects.toThrow("choose one with --restore-series");
  await runner.check(false);
  expect(original.health().notice).toContain(`started series ${series}`);
});

test("a rehearsal notices a running series that its restored state does not know", async () => {
  const { original, forced, renew } = await forked();
  forced.progress = { series: "0000abcd", beganAtMs: 0, beganAtIndex: 99, standing: "recovered" };
  forced.step = (what) => what === "pause" && renew();
  await expect(forced.elect().backUp()).rejects.toThrow("are paused");
  expect((await original.contents()).backups).toHaveLength(1);
});

test("a cluster that can still be rolled back holds no lease", async () => {
  const held = Object.assign(new TestCluster(), { featureLevel: 9 });
  const runner = held.elect();
  await runner.backUp();
  await runner.markAsRunning();
  expect([...held.files.keys()].filter((file) => file.startsWith("lease-"))).toEqual([]);
});

test("a clone that finds the series taken at its start is a rehearsal, unlike a cluster that loses it later", async () => {
  const { original, runner, forced: clone, renew } = await forked();
  clone.forcedAtIndex = undefined;
  const second = clone.clone();
  await runner.backUp();
  clone.step = (what) => what === "pause" && renew();
  await expect(clone.elect().backUp()).rejects.toThrow("are paused");

  const { series } = original.progress!;
  second.progress = original.progress;
  for (let at = 0; at < 20; at++) second.put("clone");
  await second.elect().backUp();
  await runner.backUp();
  expect([original.progress!.series === series, original.progress!.standing]).toEqual([false, undefined]);
});

test("a leader renews no lease before it has found the series to be its own", async () => {
  const { original, forced } = await forked();
  const files = new Map(original.files);
  forced.nowMs += dayMs;
  await forced.elect().markAsRunning();
  expect(original.files).toEqual(files);
});
