/** A standby may run a newer release than its source, so its snapshots can reach members that do not support standbys. */
import { expect, test } from "bun:test";
import { join } from "node:path";
import { standbyLevel } from "../../../src/base/feature-level";
import { untilMembersAgree } from "../../tools/agreement";
import { startCluster } from "../../tools/cluster";
import { runToEnd } from "../../tools/install";
import { ensureReleased } from "../../tools/released";
import { keelsonCommand, scratchDir, startKeelson } from "../../tools/server";
import { until } from "../../tools/until";
import { put, Stage } from "../migration/support";
import { contentsOf, overviewOf, patienceMs, startStandby, untilCaughtUp } from "./support";

function saveSnapshot(url: string): string {
  const file = join(scratchDir("standby"), "snapshot.db");
  runToEnd([...keelsonCommand(), "snapshot", "save", file, `--endpoints=${url}`]);
  return file;
}

async function saveStandbySnapshot(stage: Stage, sourceUrl: string): Promise<string> {
  await put(stage.client(sourceUrl), "copied");
  const standby = await startStandby(stage, sourceUrl);
  await untilCaughtUp(standby);
  const file = saveSnapshot(standby.url);
  await standby.stop();
  return file;
}

test("0.6.0 refuses to restore a standby's snapshot, but restores that of an ordinary cluster", async () => {
  await using stage = new Stage();
  const source = await stage.own(startKeelson());
  const restore = (file: string) =>
    runToEnd([ensureReleased("0.6.0"), "snapshot", "restore", file, `--data-dir=${file}.restored`]);
  const ofStandby = await saveStandbySnapshot(stage, source.url);
  expect(() => restore(ofStandby)).toThrow("written by a newer Keelson");
  expect(() => restore(saveSnapshot(source.url))).not.toThrow();
});

test("members agree after a standby's snapshot is restored in the middle of an upgrade", async () => {
  await using stage = new Stage();
  await using held = new AsyncDisposableStack();
  const released = { executable: ensureReleased("0.6.0") };
  const cluster = await startCluster({ size: 3, firstStart: ({ name }) => (name === "m1" ? released : {}) });
  held.defer(() => cluster.kill());
  const [old, upgraded] = [cluster.members[0]!, cluster.members[1]!];
  const file = await saveStandbySnapshot(stage, upgraded.clientUrl);
  await put(stage.client(old.clientUrl), "later");
  runToEnd([...keelsonCommand(), "restore", `--file=${file}`, "--yes", `--endpoints=${upgraded.clientUrl}`]);
  expect((await contentsOf(stage.client(old.clientUrl))).kvs).toHaveLength(1);

  await old.stop();
  await old.start();
  const hasRisen = async () => (await overviewOf(upgraded.server!)).featureLevel! >= standbyLevel;
  await until("the feature level has risen", hasRisen, patienceMs);
  // A restart triggers a comparison, which now includes the kinds of the new level.
  await old.stop();
  await old.start();
  await untilMembersAgree(
    () => fetch(`${upgraded.clientUrl}/api/v1/overview`),
    () => cluster.members.map(({ server }) => server!.log()),
  );
});
