/** Catching up with large writes ends, and does not make a real etcd hold them in memory. */
import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import type { GrpcClient } from "../../../src/client/grpc-client";
import { startKeelson } from "../../tools/server";
import { until } from "../../tools/until";
import { etcdReleases } from "../migration/etcd-releases";
import { bytes, put, quickEtcd, Stage } from "../migration/support";
import { fourMbitPerSecond, putLarge, snapshotsRequested, SourceLink } from "./slow-source";
import { contentsOf, expectInSync, patienceMs, putMany, startStandby, untilCaughtUp } from "./support";

/** At this speed, the transaction takes longer than any timeout. */
const crawlBytesPerSecond = 50_000;

function putTransaction(client: GrpcClient) {
  const success = ["a", "b", "c"].map((key) => ({
    request: { case: "requestPut", value: { key: bytes(key), value: randomBytes(450_000) } } as const,
  }));
  return client.call("txn", { success });
}

test.each(etcdReleases)("a response may take longer than any timeout: etcd %s", async (_, start) => {
  await using stage = new Stage();
  const etcd = await stage.own(start());
  const source = stage.client(etcd.url);
  await putMany(source, "old/", 20);
  const link = await SourceLink.open(stage, etcd.url);
  let standby = await startStandby(stage, link.url);
  await untilCaughtUp(standby);
  await standby.kill();
  await putTransaction(source);
  await put(source, "last");
  link.limit(crawlBytesPerSecond);
  standby = await startStandby(stage, link.url, [], standby);
  await untilCaughtUp(standby, 2 * patienceMs);
  await expectInSync(standby, stage.client(standby.url), source);
  expect(standby.log()).not.toContain("cannot follow");
  expect(await snapshotsRequested(etcd)).toBe(1);
});

test("keelson migrate waits for such a response too", async () => {
  await using stage = new Stage();
  const [etcd, target] = await Promise.all([stage.own(quickEtcd()), stage.own(startKeelson())]);
  const [source, copy] = [stage.client(etcd.url), stage.client(target.url)];
  await put(source, "old");
  const link = await SourceLink.open(stage, etcd.url);
  await stage.migrate("--from", link.url, "--to", target.url).says("following");
  // After the outage, etcd sends these writes in one response.
  link.cut();
  await putLarge(source, "large/", 20, 1_000_000);
  link.limit(fourMbitPerSecond);
  const hasArrived = async () =>
    (await copy.call("range", { key: bytes("large/19"), countOnly: true })).count > 0n;
  await until("they arrive", hasArrived, 3 * patienceMs);
  expect(await contentsOf(copy)).toEqual(await contentsOf(source));
});

test.each(etcdReleases)("a large backlog is not requested from a watch: etcd %s", async (_, start) => {
  await using stage = new Stage();
  const etcd = await stage.own(start());
  const source = stage.client(etcd.url);
  await putMany(source, "old/", 20);
  let standby = await startStandby(stage, etcd.url);
  await untilCaughtUp(standby);
  await standby.kill();
  await putLarge(source, "large/", 80, 1_000_000);
  standby = await startStandby(stage, etcd.url, [], standby);
  await untilCaughtUp(standby, 2 * patienceMs);
  expect(await snapshotsRequested(etcd)).toBe(2);
  // Only the revisions that check the history are sent.
  expect(await etcd.metric(/^etcd_debugging_mvcc_events_total/)).toBeLessThan(20 + 80);
  const old = await stage.client(standby.url).call("range", { key: bytes("old/0"), revision: 2n });
  expect(old.count).toBe(1n);
});

test.each(etcdReleases)("a watch is closed when its backlog becomes large: etcd %s", async (_, start) => {
  await using stage = new Stage();
  const etcd = await stage.own(start());
  const source = stage.client(etcd.url);
  const link = await SourceLink.open(stage, etcd.url, fourMbitPerSecond);
  const standby = await startStandby(stage, link.url);
  await untilCaughtUp(standby);
  await putLarge(source, "large/", 100, 1_000_000);
  await until("it gives up", () => standby.log().includes("of writes, which is too much to ask of a watch"));
  link.limit(Infinity);
  await untilCaughtUp(standby, 2 * patienceMs);
  expect(await snapshotsRequested(etcd)).toBeGreaterThan(1);
  expect((await stage.client(standby.url).call("range", { key: bytes("large/99") })).count).toBe(1n);
});
