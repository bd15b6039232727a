/** A snapshot download over a slow link does not harm a real etcd. */
import { expect, test } from "bun:test";
import { inParallel } from "../../../src/migration/cluster-reader";
import { untilCondition } from "../../tools/conditions";
import { type startEtcd, startKeelson } from "../../tools/server";
import { until } from "../../tools/until";
import { etcdReleases } from "../migration/etcd-releases";
import { put, quickEtcd, Stage } from "../migration/support";
import { RecordingProxy } from "./proxy";
import {
  fill,
  fourMbitPerSecond,
  mebibyte,
  snapshotsReleased,
  snapshotsRequested,
  sourceFlags,
  SourceLink,
  Writer,
} from "./slow-source";
import { compactAll, expectInSync, patienceMs, startStandby, untilCaughtUp } from "./support";

const quotaBytes = 64 * mebibyte;

/** An etcd at 70 % of its quota. */
async function fullEtcd(stage: Stage, start: typeof startEtcd) {
  const etcd = await stage.own(start({ flags: sourceFlags(quotaBytes) }));
  const source = stage.client(etcd.url);
  await fill(source, 0.7 * quotaBytes);
  return { etcd, source };
}

async function startDownload(stage: Stage, start: typeof startEtcd) {
  const { etcd, source } = await fullEtcd(stage, start);
  const link = await SourceLink.open(stage, etcd.url, fourMbitPerSecond);
  const standby = await startStandby(stage, link.url);
  await until("the download starts", async () => (await snapshotsRequested(etcd)) > 0);
  return { etcd, source, link, standby };
}

test.each(etcdReleases)("a download is abandoned before it fills the source: etcd %s", async (_, start) => {
  await using stage = new Stage();
  const { source, standby } = await startDownload(stage, start);
  const writer = stage.use(new Writer(source));
  const cause = /abandoned to protect the source, .* with a quota of 64(\.0+)? MiB/;
  await until("it ends", () => cause.test(standby.log()) || writer.refusals.length > 0, 2 * patienceMs);
  expect(writer.refusals).toEqual([]);
  await untilCondition(standby.url, "standby", "the download was abandoned to protect the source");
});

// Later releases report their quota.
for (const [release, start] of etcdReleases.filter(([name]) => name < "3.6"))
  test(`without metrics, a download may enlarge the source by a fifth: etcd ${release}`, async () => {
    await using stage = new Stage();
    const { etcd, source } = await fullEtcd(stage, start);
    const proxy = stage.use(await RecordingProxy.start(etcd.url));
    const link = await SourceLink.open(stage, proxy.url, fourMbitPerSecond);
    const standby = await startStandby(stage, link.url);
    const writer = stage.use(new Writer(source));
    await untilCondition(standby.url, "standby", "with an unknown quota", {}, patienceMs);
    expect(standby.log()).toContain("let the endpoint serve etcd's /metrics");
    expect(writer.refusals).toEqual([]);
  });

test.each(etcdReleases)("a download gives way to a defragmentation: etcd %s", async (_, start) => {
  await using stage = new Stage();
  const { source, standby } = await startDownload(stage, start);
  // The download would take 90 s.
  await source.call("defragment", {}, { timeoutMs: 25_000 });
  await put(source, "key");
  await untilCondition(standby.url, "standby", "it may be blocking the source");
});

test.each(etcdReleases)("etcd ends a download whose link has failed silently: etcd %s", async (_, start) => {
  await using stage = new Stage();
  const { etcd, link } = await startDownload(stage, start);
  link.cut();
  expect(await snapshotsReleased(etcd)).toBe(0);
  await until("etcd releases the snapshot", async () => (await snapshotsReleased(etcd)) > 0, patienceMs);
});

test("a long download completes, and the writes of that time need no second one", async () => {
  await using stage = new Stage();
  const etcd = await stage.own(quickEtcd());
  const source = stage.client(etcd.url);
  await fill(source, 16 * mebibyte);
  const link = await SourceLink.open(stage, etcd.url, fourMbitPerSecond);
  const standby = await startStandby(stage, link.url);
  // The first request only measures the link.
  await until("it is requested again", async () => (await snapshotsRequested(etcd)) === 2);
  await inParallel(Array.from({ length: 2_000 }).keys(), 4, (at) => put(source, `new/${at % 50}`));
  // etcd cancels a watch that lags behind its compaction.
  await Bun.sleep(15_000);
  await compactAll(source);
  await untilCaughtUp(standby, 2 * patienceMs);
  await expectInSync(standby, stage.client(standby.url), source);
  expect(await snapshotsRequested(etcd)).toBe(2);
});

test.each(etcdReleases)(
  "keelson migrate warns before it downloads from a full source: etcd %s",
  async (_, start) => {
    await using stage = new Stage();
    const { etcd } = await fullEtcd(stage, start);
    const target = await stage.own(startKeelson());
    const run = stage.migrate("--from", etcd.url, "--to", target.url, "--dry-run");
    await run.output();
    expect(run.said()).toMatch(/warning: the source uses .* of its quota of 64/);
  },
);
