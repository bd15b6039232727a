/** A standby whose source no longer has its history, and a flag on a cluster that is no standby. */
import { expect, test } from "bun:test";
import { cpSync, rmSync } from "node:fs";
import { join } from "node:path";
import { untilCondition } from "../../tools/conditions";
import { freePorts, scratchDir, type Server, startKeelson } from "../../tools/server";
import { atOnce, put, quickEtcd, Stage, valuesOf, withoutFreeze } from "../migration/support";
import { RecordingProxy } from "./proxy";
import {
  compactAll,
  contentsOf,
  expectInSync,
  keelson,
  patienceMs,
  putMany,
  startStandby,
  untilCaughtUp,
} from "./support";

const reports = (standby: Server, text: string) =>
  untilCondition(standby.url, "standby", text, {}, patienceMs);

test.concurrent.each([
  ["was wiped", { isWiped: true, writes: 0, compacts: false }, "revision has gone back from 41 to 1"],
  [
    "was put back, and has overtaken it",
    { isWiped: false, writes: 30, compacts: false },
    "is a different write",
  ],
  [
    "was put back, and has compacted",
    { isWiped: false, writes: 30, compacts: true },
    "keys at or below revision 41 differ",
  ],
])(
  "a standby stops and keeps its data if the source %s",
  async (_what, { isWiped, writes, compacts }, reason) => {
    await using stage = new Stage();
    // With the same peer URL, a wiped etcd gets the same cluster id.
    const peer = `http://127.0.0.1:${(await freePorts(1))[0]}`;
    const flags = [
      `--listen-peer-urls=${peer}`,
      `--initial-advertise-peer-urls=${peer}`,
      `--initial-cluster=default=${peer}`,
    ];
    const etcd = await stage.own(quickEtcd({ flags }));
    const source = stage.client(etcd.url);
    await putMany(source, "common/", 20);
    await etcd.stop();
    const earlier = join(scratchDir("earlier"), "data");
    if (!isWiped) cpSync(etcd.dataDir, earlier, { recursive: true });
    const original = await stage.own(quickEtcd({ flags, port: etcd.port, dataDir: etcd.dataDir }));
    await putMany(source, "later/", 20);
    const proxy = stage.use(await RecordingProxy.start(etcd.url));
    const standby = await startStandby(stage, proxy.url);
    const copy = stage.client(standby.url);
    await expectInSync(standby, copy, source);
    const kept = await contentsOf(copy);

    proxy.cut();
    await original.kill();
    rmSync(etcd.dataDir, { recursive: true });
    await stage.own(quickEtcd({ flags, port: etcd.port, dataDir: earlier }));
    await putMany(source, "later/", writes, "other");
    if (compacts) await compactAll(source);
    proxy.reconnect();
    await reports(standby, reason);
    expect(
      await stage.migrate("--from", etcd.url, "--to", standby.url, "--overwrite", ...atOnce).refusal(),
    ).toContain("has stopped following");
    expect(await contentsOf(copy)).toEqual(kept);
  },
);

test.concurrent(
  "a restore of a Keelson source is recognized even if it has only removed new keys",
  async () => {
    await using stage = new Stage();
    const primary = await stage.own(startKeelson());
    const source = stage.client(primary.url);
    const [file, endpoint] = [join(scratchDir("standby"), "saved.db"), `--endpoints=${primary.url}`];
    await put(source, "old");
    await keelson(stage, "snapshot", "save", file, endpoint).output();
    await put(source, "new");
    const standby = await startStandby(stage, primary.url);
    const copy = stage.client(standby.url);
    await expectInSync(standby, copy, source);
    await keelson(stage, "restore", "--file", file, "--yes", endpoint).output();
    await reports(standby, "the source was restored at revision");
    expect(await valuesOf(copy)).toEqual({ old: "v", new: "v" });
  },
);

test("a standby does not follow another cluster, and continues when the flag is corrected", async () => {
  await using stage = new Stage();
  const [right, wrong] = [await stage.own(quickEtcd()), await stage.own(quickEtcd())];
  const source = stage.client(right.url);
  await put(source, "key");
  let standby = await startStandby(stage, right.url);
  const copy = stage.client(standby.url);
  await expectInSync(standby, copy, source);
  await standby.kill();
  standby = await startStandby(stage, wrong.url, [], standby);
  await reports(standby, "the source was replaced, or --standby-of is wrong");
  await standby.kill();
  await put(source, "later");
  await expectInSync(await startStandby(stage, `${wrong.url},${right.url}`, [], standby), copy, source);
});

test.concurrent(
  "a promotion exceeds the revisions of a source that was recovered with a new ID",
  async () => {
    await using stage = new Stage();
    const original = await stage.own(startKeelson());
    await put(stage.client(original.url), "key");
    const folder = scratchDir("recovered");
    const [file, dataDir] = [join(folder, "saved.db"), join(folder, "data")];
    await keelson(stage, "snapshot", "save", file, `--endpoints=${original.url}`).output();
    const standby = await startStandby(stage, original.url);
    await untilCaughtUp(standby);
    await original.kill();
    const bump = ["--bump-revision=5000000000", "--mark-compacted", "--initial-cluster-token=recovered"];
    await keelson(stage, "snapshot", "restore", file, `--data-dir=${dataDir}`, ...bump).output();
    const recovered = await stage.own(startKeelson({ dataDir, port: original.port }));
    await reports(standby, "If it was replaced or recovered");
    await recovered.kill();
    const { revision } = (await stage.migrate("--release", "--to", standby.url).result()) as {
      revision: number;
    };
    expect(revision).toBeGreaterThan(6e9);
  },
);

test.concurrent("by default, a standby is not promoted beside a source that accepts writes", async () => {
  await using stage = new Stage();
  const etcd = await stage.own(quickEtcd());
  const source = stage.client(etcd.url);
  await put(source, "key");
  const [standby, rehearsal] = [await startStandby(stage, etcd.url), await startStandby(stage, etcd.url)];
  for (const one of [standby, rehearsal]) await untilCaughtUp(one);
  expect(await stage.migrate("--release", "--to", standby.url).refusal()).toContain(
    "source is still running",
  );
  expect(await put(stage.client(standby.url), "own").catch(String)).toContain("read-only standby");

  await stage.migrate("--release", "--to", rehearsal.url, withoutFreeze).result();
  await put(stage.client(rehearsal.url), "own");
  await put(source, "last");

  await stage.migrate("--from", etcd.url, "--to", standby.url, "--cut-over").result();
  expect(await put(source, "late").catch(String)).toContain("corrupt cluster");
  expect(await valuesOf(stage.client(standby.url))).toEqual({ key: "v", last: "v" });
});

test.concurrent("a standby falls behind a source whose clients have moved to another cluster", async () => {
  await using stage = new Stage();
  const [etcd, successor] = [await stage.own(quickEtcd()), await stage.own(startKeelson())];
  await put(stage.client(etcd.url), "key");
  const standby = await startStandby(stage, etcd.url);
  await untilCaughtUp(standby);
  const sides = ["--from", etcd.url, "--to", standby.url];
  expect(await stage.migrate(...sides, "--freeze-source", "--release").refusal(2)).toContain(
    "--freeze-source",
  );
  await stage.migrate("--from", etcd.url, "--to", successor.url, ...atOnce).result();
  await reports(
    standby,
    "behind its source: the source is frozen by keelson migrate. If its clients have moved",
  );
  expect((await fetch(`${standby.url}/health`)).ok).toBe(false);
  // The freeze does not keep the standby from being the target of a cut-over.
  const run = stage.migrate(...sides, ...atOnce);
  await run.says("frozen by an earlier migration");
  await run.result();
  await put(stage.client(standby.url), "own");
});

test.concurrent("a new standby follows a source whose revision was bumped without a compaction", async () => {
  await using stage = new Stage();
  const original = await stage.own(startKeelson());
  await put(stage.client(original.url), "before");
  const folder = scratchDir("bumped");
  const [file, dataDir] = [join(folder, "saved.db"), join(folder, "data")];
  await keelson(stage, "snapshot", "save", file, `--endpoints=${original.url}`).output();
  const bump = ["--bump-revision=50", "--mark-compacted=false"];
  await keelson(stage, "snapshot", "restore", file, `--data-dir=${dataDir}`, ...bump).output();
  const bumped = await stage.own(startKeelson({ dataDir }));
  const source = stage.client(bumped.url);
  await put(source, "after");
  const standby = await startStandby(stage, bumped.url);
  await untilCaughtUp(standby);
  await put(source, "late");
  await expectInSync(standby, stage.client(standby.url), source);
});

test("the flag does not touch a cluster with data of its own", async () => {
  await using stage = new Stage();
  const [etcd, member] = [await stage.own(quickEtcd()), await stage.own(startKeelson())];
  await putMany(stage.client(etcd.url), "source/", 3);
  const own = stage.client(member.url);
  await put(own, "own");
  await member.kill();
  await reports(await startStandby(stage, etcd.url, [], member), "failed: --standby-of is ignored");
  await put(own, "still writable");
  expect(await valuesOf(own)).toEqual({ own: "v", "still writable": "v" });
});
