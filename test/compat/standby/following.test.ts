/** A standby of a real etcd, behind a proxy that records its requests. */
import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { readdirSync } from "node:fs";
import { join } from "node:path";
import { snapshotWaitMs } from "../../../src/migration/standby/snapshot-pace";
import type { OverviewJson } from "../../../src/rest/operations/overview";
import { inParallel, watchRequest } from "../../../src/migration/cluster-reader";
import { untilCondition } from "../../tools/conditions";
import { ensureReleased } from "../../tools/released";
import { scratchDir, startKeelson } from "../../tools/server";
import { until } from "../../tools/until";
import { etcdReleases } from "../migration/etcd-releases";
import { bytes, enableAuth, put, quickEtcd, Stage } from "../migration/support";
import { RecordingProxy } from "./proxy";
import {
  compactAll,
  contentsOf,
  expectInSync,
  fileWith,
  keelson,
  outcomeOf,
  overviewOf,
  patienceMs,
  putMany,
  root,
  rootHeaders,
  startStandby,
  untilCaughtUp,
} from "./support";

/** MoveIn is an empty query, which tells Keelson from etcd. */
const reads =
  "AuthStatus Authenticate LeaseLeases LeaseTimeToLive MemberList MoveIn Range RoleGet RoleList Snapshot Status UserGet UserList Watch";

test.each(etcdReleases)(
  "a standby follows through outages and gaps, and the source receives only reads and logins: etcd %s",
  async (_release, startEtcd) => {
    await using stage = new Stage();
    const flags = ["--auth-token-ttl=2"];
    const etcd = await stage.own(startEtcd({ flags }));
    const source = stage.client(etcd.url, root);
    await source.call("roleAdd", { name: "reader" });
    await putMany(source, "old/", 20);
    await compactAll(source);
    await enableAuth(source, root.password);
    const proxy = stage.use(await RecordingProxy.start(etcd.url));
    const passwordFile = fileWith(`${root.password}\n`);
    const login = ["--standby-user=root", `--standby-password-file=${passwordFile}`];
    let standby = await startStandby(stage, proxy.url, login);
    const copy = stage.client(standby.url, root);
    await expectInSync(standby, copy, source);

    const { ID } = await source.call("leaseGrant", { TTL: 600n });
    const { revision } = (await put(source, "leased", "v", ID)).header!;
    await putMany(source, "new/", 20);
    await etcd.kill();
    await stage.own(startEtcd({ flags, dataDir: etcd.dataDir, port: etcd.port }));
    await put(source, "after the outage");
    await expectInSync(standby, copy, source);
    expect((await copy.call("leaseTimeToLive", { ID })).grantedTTL).toBe(600n);

    await compactAll(source);
    await standby.kill();
    standby = await startStandby(stage, proxy.url, login, standby);
    await expectInSync(standby, copy, source);
    expect((await copy.call("range", { key: bytes("leased"), revision })).count).toBe(1n);
    expect(proxy.snapshots).toBe(1);

    const before = (await contentsOf(copy)).revision;
    const watch = await copy.stream("watch", watchRequest(Number(before) + 1));
    proxy.cut();
    await source.call("deleteRange", { key: bytes("old/3") });
    await putMany(source, "new/", 30, "changed");
    await compactAll(source);
    proxy.reconnect();
    await expectInSync(standby, copy, source);
    for await (const { events, canceled } of watch) {
      expect(events).toEqual([]);
      if (canceled) break;
    }
    expect(readdirSync(join(standby.dataDir, "snapshots")).join()).toContain(`-r${before}.snapshot`);
    const overview = await fetch(`${standby.url}/api/v1/overview`, { headers: rootHeaders });
    const { closedGap } = ((await overview.json()) as OverviewJson).standby!;
    expect(closedGap!.revision).toBe(String((await contentsOf(copy)).revision));
    const status = keelson(stage, "status", `--endpoints=${standby.url}`, "--user=root:secret");
    expect(await status.output(1)).toMatch(
      /after a gap, it can restore from 2.* or revision \d+ on; .* snapshot /,
    );
    const since = closedGap!.restorableSince!;
    await until("the time has passed", () => Date.now() > Date.parse(since));
    const read = keelson(
      stage,
      "ctl",
      "get",
      "new/0",
      `--rev=${since}`,
      `--endpoints=${standby.url}`,
      "--user=root:secret",
    );
    expect(await read.output()).toContain("changed");

    // A restart does not reset the pace, which allows the third snapshot only after a minute.
    await standby.kill();
    await putMany(source, "last/", 3);
    await compactAll(source);
    standby = await startStandby(stage, proxy.url, login, standby);
    const logged = standby.log().lastIndexOf("standby: following");
    await until("it waits", () => standby.log().includes("it is delayed until", logged));
    expect(proxy.snapshots).toBe(2);
    expect([...new Set(proxy.methods)].sort().join(" ")).toBe(reads);
  },
);

test("a standby rejects changes, and reads before its first copy, and reports its age", async () => {
  await using stage = new Stage();
  const etcd = await stage.own(quickEtcd());
  const source = stage.client(etcd.url);
  const { ID } = await source.call("leaseGrant", { TTL: 600n });
  await put(source, "key", "v", ID);
  const proxy = stage.use(await RecordingProxy.start(etcd.url));
  proxy.cut();
  const standby = await startStandby(stage, proxy.url);
  const copy = stage.client(standby.url);
  const isOk = async (path: string) => (await fetch(standby.url + path)).ok;
  await untilCondition(
    standby.url,
    "standby",
    `failed: The standby has no complete copy yet, and rejects reads: ${proxy.url}`,
    {},
    patienceMs,
  );
  expect(await outcomeOf(put(copy, "own"))).toContain("read-only standby");
  expect(await outcomeOf(contentsOf(copy))).toContain("does not have a complete copy");
  expect(await outcomeOf(copy.stream("snapshot", {}))).toContain("does not have a complete copy");
  expect(await stage.migrate("--release", "--to", standby.url).refusal()).toContain("complete copy");
  expect([await isOk("/health"), await isOk("/readyz")]).toEqual([false, true]);

  proxy.reconnect();
  await expectInSync(standby, copy, source);
  // The source is idle, and the time still advances.
  await untilCaughtUp(standby);
  await untilCondition(standby.url, "standby", "verified");
  expect((await overviewOf(standby)).standby).toMatchObject({
    state: "following",
    comparedAt: expect.any(String),
  });
  expect(await isOk("/health")).toBe(true);
  expect((await copy.call("status", {})).errors.join()).toContain("may be stale");
  expect(await (await fetch(`${standby.url}/ui/`)).text()).toContain("Has all writes up to");
  expect(await outcomeOf(copy.stream("leaseKeepAlive", { ID }))).toContain("read-only standby");
  const [file, endpoint] = [join(scratchDir("standby"), "saved.db"), `--endpoints=${standby.url}`];
  await keelson(stage, "snapshot", "save", file, endpoint).output();
  expect(await keelson(stage, "restore", "--file", file, "--yes", endpoint).refusal()).toContain(
    "is a standby",
  );
  await compactAll(copy);

  const chained = await startStandby(stage, standby.url);
  await untilCondition(chained.url, "standby", "the source is itself a standby");
});

test("a standby that is far behind catches up from a snapshot, and keeps its history", async () => {
  await using stage = new Stage();
  const etcd = await stage.own(quickEtcd());
  const source = stage.client(etcd.url);
  await putMany(source, "old/", 20);
  const proxy = stage.use(await RecordingProxy.start(etcd.url));
  const standby = await startStandby(stage, proxy.url);
  const copy = stage.client(standby.url);
  for (let round = 0; round < 3; round++) await untilCaughtUp(standby);
  proxy.cut();
  await compactAll(source);
  const backlog = inParallel(Array.from({ length: 20_001 }).keys(), 128, (at) =>
    put(source, `old/${at % 50}`),
  );
  await Promise.all([backlog, Bun.sleep(snapshotWaitMs([0], 0))]);
  proxy.reconnect();
  await expectInSync(standby, copy, source);
  expect(proxy.snapshots).toBe(2);
  expect((await copy.call("range", { key: bytes("old/0"), revision: 2n })).count).toBe(1n);
});

test("a standby's own quota compacts it", async () => {
  await using stage = new Stage();
  const etcd = await stage.own(quickEtcd());
  const source = stage.client(etcd.url);
  const standby = await startStandby(stage, etcd.url, [
    "--quota-backend-bytes=4MiB",
    "--quota-compaction-keep=1s",
  ]);
  await untilCaughtUp(standby);
  for (let round = 0; round < 100; round++)
    await source.call("put", { key: bytes("key"), value: randomBytes(80_000) });
  await expectInSync(standby, stage.client(standby.url), source);
  expect(Number((await overviewOf(standby)).compactedRevision)).toBeGreaterThan(1);
});

test("a standby follows the last release through its upgrade, without a second snapshot", async () => {
  await using stage = new Stage();
  const old = await stage.own(startKeelson({ executable: ensureReleased() }));
  const source = stage.client(old.url);
  await putMany(source, "copied/", 20);
  const proxy = stage.use(await RecordingProxy.start(old.url));
  const standby = await startStandby(stage, proxy.url);
  const copy = stage.client(standby.url);
  await expectInSync(standby, copy, source);
  await putMany(source, "followed/", 5);
  await expectInSync(standby, copy, source);

  await old.stop();
  await stage.own(startKeelson({ dataDir: old.dataDir, port: old.port }));
  await putMany(source, "upgraded/", 5);
  await expectInSync(standby, copy, source);
  expect(proxy.snapshots).toBe(1);
});
