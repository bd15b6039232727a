/** `keelson migrate` between running clusters. */
import { describe, expect, test } from "bun:test";
import { join } from "node:path";
import type { GrpcClient } from "../../../src/client/grpc-client";
import { SmallDisk } from "../../faults/disks";
import { etcdFixture } from "../../fixtures/etcd/fixtures";
import { startCluster } from "../../tools/cluster";
import { ensureEtcd } from "../../tools/etcd";
import { startEtcdFrom } from "../../tools/etcd-restore";
import { runToEnd } from "../../tools/install";
import { freePorts, scratchDir, startKeelson } from "../../tools/server";
import { until } from "../../tools/until";
import { etcdReleases } from "./etcd-releases";
import {
  atOnce,
  bytes,
  discarding,
  hashOf,
  put,
  quickEtcd,
  Stage,
  startWriters,
  valuesOf,
  withoutFreeze,
} from "./support";

const root = { name: "root", password: "root-pw" };

async function expectWrites(client: GrpcClient, prefix: string, writers: ReturnType<typeof startWriters>) {
  for (const refusal of await writers.refusals) expect(refusal).toContain("corrupt");
  const found = Object.entries(await valuesOf(client)).filter(([key]) => key.startsWith(prefix));
  expect(found.length).toBeGreaterThan(50);
  expect(Object.fromEntries(found)).toEqual(writers.acknowledged);
}

describe.each(etcdReleases)("etcd %s", (release, startEtcd) => {
  const fixtures = release === "3.4" ? "3.4.23" : release === "3.5" ? "3.5.36" : "3.6.16";

  test("an etcd with writers migrates to three members without a lost write, and back", async () => {
    await using stage = new Stage();
    const [etcd, cluster, newEtcd] = await Promise.all([
      stage.own(startEtcd({ dataDir: etcdFixture(`${fixtures}/auth`).data })),
      stage.own(startCluster({ size: 3 })),
      // etcd 3.4 cannot import passwords.
      stage.own(release === "3.4" ? quickEtcd() : startEtcd()),
    ]);
    const source = stage.client(etcd.url, root);
    const target = stage.client(cluster.endpoints, root);
    const flags = ["--user", "root:root-pw", "--freeze-source"];
    expect(
      await stage.migrate("--from", etcd.url, "--to", cluster.endpoints, "--user", "root:wrong").refusal(),
    ).toMatch(/--from: .*authentication failed.*--user/);

    const writers = startWriters(source, "there/");
    const migration = stage.migrate("--from", etcd.url, "--to", cluster.endpoints, ...flags);
    await migration.says("following");
    expect(await put(target, "early").catch(String)).toContain("after the cut-over");
    expect(await stage.client(cluster.endpoints).call("moveIn", {}).catch(String)).toContain(
      "user name is empty",
    );
    const leader = await cluster.leader();
    await leader.kill();
    await source.call("leaseGrant", { ID: -5n, TTL: 900n });
    await put(source, "large", "x".repeat(1_500_000), -5n);
    await source.call("leaseRevoke", { ID: 7n });
    await source.call("compact", { revision: 80n });
    await source.call("userChangePassword", { name: "alice", password: "changed" });
    await leader.start();
    await writers.more(100);
    migration.child.kill("SIGUSR2");
    expect(await migration.result()).toMatchObject({
      comparedBy: "hashkv",
      leases: 3,
      users: 2,
      roles: 2,
      sourceFrozen: true,
    });
    await expectWrites(target, "there/", writers);
    for (const { clientUrl } of cluster.members)
      expect(await hashOf(target.at(clientUrl))).toEqual(await hashOf(source));

    const later = startWriters(target, "back/");
    const returning = stage.migrate("--from", cluster.endpoints, "--to", newEtcd.url, ...flags);
    await returning.says("following");
    await later.more(100);
    await returning.child.stdin.write("\n");
    await returning.child.stdin.flush();
    expect(await returning.result()).toMatchObject({ comparedBy: "keys", leases: 3, users: 2 });
    const back = stage.client(newEtcd.url, root);
    await expectWrites(back, "there/", writers);
    await expectWrites(back, "back/", later);
    expect(await valuesOf(back)).toEqual(await valuesOf(target));
    // One more lease records the migration.
    expect((await back.call("leaseLeases", {})).leases).toHaveLength(4);
    expect(await back.call("leaseTimeToLive", { ID: -5n, keys: true })).toMatchObject({
      grantedTTL: 900n,
      keys: [bytes("large")],
    });
    const alice = stage.client(newEtcd.url, { name: "alice", password: "changed" });
    await put(alice, "/app/permitted");
    expect(await put(alice, "/aaa").catch(String)).toContain("permission denied");
  });

  test("an interrupted migration resumes across a compaction, and the old etcd catches up with the same revisions", async () => {
    await using stage = new Stage();
    const [etcd, keelson] = await Promise.all([
      stage.own(
        startEtcd({ dataDir: etcdFixture(`${fixtures}/${fixtures === "3.6.16" ? "bumped" : "plain"}`).data }),
      ),
      stage.own(startKeelson()),
    ]);
    const [source, target] = [stage.client(etcd.url), stage.client(keelson.url)];
    const sides = ["--from", etcd.url, "--to", keelson.url];
    const first = stage.migrate(...sides);
    await first.says("following");
    const watch = await target.stream("watch", {
      requestUnion: { case: "createRequest", value: { key: bytes("seen") } },
    });
    const { header } = await put(source, "seen");
    for await (const { events, created } of watch) {
      if (created) continue;
      expect(events.map(({ kv }) => kv!.modRevision)).toEqual([header!.revision]);
      break;
    }
    first.child.kill("SIGINT");
    expect(await first.refusal()).toContain("interrupted. The migration is incomplete");
    await put(source, "/ver/a", "next");
    await source.call("deleteRange", { key: bytes("/app/"), rangeEnd: bytes("/app0") });
    await source.call("compact", {
      revision: (await put(source, "/ver/b", "again")).header!.revision,
      physical: true,
    });
    expect(await stage.migrate(...sides, "--cut-over", withoutFreeze).result()).toMatchObject({
      comparedBy: "hashkv",
      sourceFrozen: false,
    });
    expect(await valuesOf(target)).toEqual(await valuesOf(source));

    // Both deletes are too large for one transaction of etcd.
    await target.call("leaseGrant", { ID: 9n, TTL: 600n });
    await Promise.all(
      Array.from({ length: 280 }, (_, at) => put(target, `many/${at}`, "v", at % 2 === 0 ? 9n : 0n)),
    );
    await target.call("leaseRevoke", { ID: 9n });
    await target.call("deleteRange", { key: bytes("many/"), rangeEnd: bytes("many0") });
    expect(await stage.migrate(...sides, ...atOnce).refusal()).toContain("already contains data");
    expect(await stage.migrate("--from", keelson.url, "--to", etcd.url, ...atOnce).result()).toMatchObject({
      comparedBy: "hashkv",
      leases: 3,
    });
    expect(await hashOf(source)).toEqual(await hashOf(target));
  });

  test("a failure prints one line and leaves the source unchanged, and a second run succeeds", async () => {
    await using stage = new Stage();
    const [keelson, etcd] = await Promise.all([stage.own(startKeelson()), stage.own(startEtcd())]);
    const [source, target] = [stage.client(keelson.url), stage.client(etcd.url)];
    const sides = ["--from", keelson.url, "--to", etcd.url];
    await Promise.all([put(source, "a"), put(source, "b"), put(target, "own")]);
    const [closed] = await freePorts(1);
    expect(await stage.migrate("--from", keelson.url, "--to", `127.0.0.1:${closed}`).refusal()).toContain(
      `--to: http://127.0.0.1:${closed}`,
    );
    expect(await stage.migrate("--from", keelson.url, "--to", keelson.url).refusal()).toContain(
      "the same cluster",
    );
    expect(await stage.migrate(...sides).refusal()).toContain("already contains data");
    expect(await valuesOf(target)).toEqual({ own: "v" });

    const disturbed = stage.migrate(...sides, "--overwrite");
    await disturbed.says("following");
    await put(target, "a", "of another writer");
    disturbed.child.kill("SIGUSR2");
    expect(await disturbed.refusal()).toContain("the hashes differ");
    await put(source, "thawed");
    const refusal = await stage.migrate(...sides, ...atOnce).refusal();
    expect(await stage.migrate(...sides, ...atOnce, ...discarding(refusal)).result()).toMatchObject({
      comparedBy: "keys",
      keys: 3,
    });
    expect(await valuesOf(target)).toEqual({ a: "v", b: "v", thawed: "v" });
    expect(await stage.migrate("--from", etcd.url, "--to", keelson.url).refusal()).toContain("alarm disarm");
  });

  test("leases outlast their TTL at a target until the migration ends, also when its source is lost", async () => {
    await using stage = new Stage();
    const [etcd, keelson, other] = await Promise.all([
      stage.own(startEtcd()),
      stage.own(startKeelson()),
      stage.own(startEtcd()),
    ]);
    const [source, target] = [stage.client(etcd.url), stage.client(keelson.url)];
    const sides = ["--from", etcd.url, "--to", keelson.url];
    for (const key of ["a", "b"]) await put(source, key, "x".repeat(1_000_000));
    const small = join(scratchDir("migration"), "small");
    stage.adopt(SmallDisk.mount(small, 1), (disk) => disk.unmount());
    expect(await stage.migrate(...sides, "--work-dir", small).refusal()).toContain(
      `${small} has insufficient free space`,
    );

    // The second move follows the first one's target.
    const migration = stage.migrate(...sides);
    await migration.says("following");
    await stage.migrate("--from", keelson.url, "--to", other.url).says("following");
    await source.call("leaseGrant", { ID: 1n, TTL: 3n });
    await put(source, "held", "v", 1n);
    const last = stage.client(other.url);
    const holds = async (client: GrpcClient) =>
      (await client.call("range", { key: bytes("held") })).count > 0n;
    await until("the key arrives", () => holds(last));
    migration.child.kill("SIGKILL");
    await etcd.kill();
    await Bun.sleep(4_000);
    expect([await holds(target), await holds(last)]).toEqual([true, true]);
    expect(await stage.migrate("--to", keelson.url, "--release").result()).toMatchObject({ keys: 3 });
    await put(target, "mine");
    await until("the lease ends", async () => !(await holds(last)));
    expect(await holds(target)).toBe(false);
  });
});

test("an etcd restored from the source catches up after its leases have expired, unless a client has written to it", async () => {
  await using stage = new Stage();
  const keelson = await stage.own(startKeelson());
  const source = stage.client(keelson.url);
  for (const key of ["kept", "deleted before"]) await put(source, key);
  await source.call("leaseGrant", { ID: 1n, TTL: 600n });
  await put(source, "held", "v", 1n);
  await put(source, "newest");
  await source.call("deleteRange", { key: bytes("deleted before") });
  const file = `${keelson.dataDir}.db`;
  runToEnd([(await ensureEtcd()).etcdctl, "--endpoints", keelson.url, "snapshot", "save", file]);
  for (let round = 0; round < 10; round++) await put(source, "counter", String(round));
  const [etcd, changed] = await Promise.all([stage.own(startEtcdFrom(file)), stage.own(startEtcdFrom(file))]);
  const [target, other] = [stage.client(etcd.url), stage.client(changed.url)];
  // etcd ends an expired lease with this same request.
  for (const client of [target, other]) await client.call("leaseRevoke", { ID: 1n });
  await other.call("deleteRange", { key: bytes("kept") });
  expect(await stage.migrate("--from", keelson.url, "--to", changed.url, ...atOnce).refusal()).toContain(
    "already contains data",
  );

  expect(await stage.migrate("--from", keelson.url, "--to", etcd.url, ...atOnce).result()).toMatchObject({
    leases: 1,
  });
  expect(await valuesOf(target)).toEqual({ kept: "v", held: "v", newest: "v", counter: "9" });
  expect(await target.call("leaseTimeToLive", { ID: 1n, keys: true })).toMatchObject({
    grantedTTL: 600n,
    keys: [bytes("held")],
  });
  expect((await hashOf(target)).revision).toBeGreaterThan((await hashOf(source)).revision);
});
