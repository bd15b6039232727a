/** A migration that is repeated or resumed discards no acknowledged write, unless exactly that loss is confirmed. */
import { describe, expect, test } from "bun:test";
import type { GrpcClient } from "../../../src/client/grpc-client";
import { FolderCluster } from "../../fixtures/folder-cluster";
import { sourceFlags } from "../../fixtures/scenarios/released-target";
import { isFullLevel } from "../../tools/level";
import { scratchDir, startKeelson } from "../../tools/server";
import { until } from "../../tools/until";
import { etcdReleases } from "./etcd-releases";
import { atOnce, bytes, discarding, pairOf, put, quickEtcd, Stage, valuesOf, withoutFreeze } from "./support";

/** A frozen source would stop a reset before the checks that these tests are about. */
const resetting = ["--reset-target", "--yes", "--cut-over", withoutFreeze];
const addUser = (client: GrpcClient, name: string) =>
  client.call("userAdd", { name, options: { noPassword: true } });
const usersOf = async (client: GrpcClient) => (await client.call("userList", {})).users;

test("a script that runs again does not reset the live target", async () => {
  await using stage = new Stage();
  const { source, target, migrate } = await pairOf(stage, quickEtcd(), startKeelson());
  await Promise.all([put(source, "a"), addUser(source, "former"), put(target, "greeting")]);
  await migrate(...resetting).result();
  await put(target, "live");
  await target.call("userDelete", { name: "former" });
  const refusal = await migrate(...resetting).refusal();
  expect(refusal).toMatch(/from this source .* already ended.*2 keys.*user "former"/);
  expect(await migrate(...resetting, "--dry-run").refusal()).toBe(refusal);
  expect(await migrate("--overwrite", "--yes", ...atOnce).refusal()).toContain('"live"');
  await put(target, "live", "later");
  const later = await migrate(...resetting, ...discarding(refusal)).refusal();
  expect([await valuesOf(target), await usersOf(target)]).toEqual([{ a: "v", live: "later" }, []]);
  await migrate(...resetting, ...discarding(later)).result();
  expect(await valuesOf(target)).toEqual({ a: "v" });
});

test("a repetition does not replay the source's expiry of a lease that the target still has", async () => {
  await using stage = new Stage();
  const { source, target, migrate } = await pairOf(stage, quickEtcd(), startKeelson());
  await source.call("leaseGrant", { ID: 42n, TTL: 600n });
  await put(source, "lock", "v", 42n);
  await migrate("--cut-over", withoutFreeze).result();
  expect(await migrate("--cut-over", withoutFreeze).refusal()).toContain("lease 2a");
  await source.call("leaseRevoke", { ID: 42n });
  const refusal = await migrate("--yes", ...atOnce).refusal();
  expect(await valuesOf(target)).toEqual({ lock: "v" });
  expect(await migrate(...atOnce, ...discarding(refusal)).result()).toMatchObject({ keys: 0 });
});

type Write = readonly [named: string, write: (client: GrpcClient) => Promise<unknown>];
const writes: readonly Write[] = [
  ['"own"', (client) => put(client, "own")],
  ['"a"', (client) => put(client, "a", "changed")],
  ['"b"', (client) => client.call("deleteRange", { key: bytes("b") })],
  ["lease 2a", (client) => client.call("leaseGrant", { ID: 42n, TTL: 600n })],
];

describe.each(etcdReleases)("to etcd %s", (_release, startEtcd) => {
  test.each(writes.slice(0, isFullLevel ? undefined : 1))(
    "a resumed migration keeps the write of %s",
    async (named, write) => {
      await using stage = new Stage();
      const { source, target, migrate, interrupt } = await pairOf(stage, startKeelson(), startEtcd());
      for (const key of ["a", "b"]) await put(source, key);
      await interrupt();
      await write(target);
      const before = await valuesOf(target);
      const refusal = await migrate("--yes", ...atOnce).refusal();
      expect(refusal).toContain(named);
      expect(await migrate("--overwrite", "--yes", ...atOnce).refusal()).toBe(refusal);
      expect(await valuesOf(target)).toEqual(before);
      await migrate(...atOnce, ...discarding(refusal)).result();
      expect(await valuesOf(target)).toEqual({ a: "v", b: "v" });
    },
  );

  test("writes to the source and expired leases need no confirmation, but a repetition does", async () => {
    await using stage = new Stage();
    const { source, target, migrate, interrupt } = await pairOf(stage, startKeelson(), startEtcd());
    await source.call("leaseGrant", { ID: 1n, TTL: 600n });
    await Promise.all([put(source, "a"), put(source, "b"), put(source, "held", "v", 1n)]);
    await interrupt();
    await target.call("leaseRevoke", { ID: 1n });
    await put(source, "a", "next");
    await source.call("deleteRange", { key: bytes("b") });
    await migrate(...atOnce).result();
    expect(await valuesOf(target)).toEqual({ a: "next", held: "v" });
    await target.call("deleteRange", { key: bytes("a"), rangeEnd: bytes("z") });
    for (const more of [[], ["--overwrite"]])
      expect(await migrate(...more, "--yes", ...atOnce).refusal()).toMatch(/already ended.*2 keys/);
  });
});

if (isFullLevel) {
  test("a command that is killed while it writes to etcd resumes without a confirmation", async () => {
    await using stage = new Stage();
    const { source, target, migrate } = await pairOf(stage, startKeelson(), quickEtcd());
    await put(target, "old");
    const revision = async () => (await target.call("status", {})).header!.revision;
    for (const round of ["1", "2", "3"]) {
      for (let at = 0; at < 60; at++) await put(source, `key/${at}`, round.repeat(600_000));
      const [before, run] = [await revision(), migrate("--overwrite")];
      await run.says("copying the keys");
      await until("the copy starts", async () => (await revision()) > before);
      run.child.kill("SIGKILL");
    }
    expect(await migrate(...atOnce).result()).toMatchObject({ keys: 60 });
  });

  describe.each([
    ["Keelson", () => startKeelson()],
    ["etcd", () => quickEtcd()],
  ])("into %s", (_name, start) => {
    test("a user who was deleted on the target does not return", async () => {
      await using stage = new Stage();
      const { source, target, migrate, interrupt } = await pairOf(stage, quickEtcd(), start());
      await Promise.all([put(source, "a"), addUser(source, "alice")]);
      await interrupt();
      await addUser(source, "bob");
      const running = migrate();
      await running.says("following");
      await target.call("userDelete", { name: "alice" });
      await addUser(source, "carol");
      running.child.kill("SIGUSR2");
      expect(await running.refusal()).toContain("the target was changed");
      const refusal = await migrate(...atOnce).refusal();
      expect(refusal).toMatch(/interrupted.*user "alice"/);
      await migrate(...atOnce, ...discarding(refusal)).result();
      await target.call("userDelete", { name: "alice" });
      expect(await migrate(...atOnce, ...discarding(refusal)).refusal()).toMatch(
        /already ended.*user "alice"/,
      );
      expect(await usersOf(target)).toEqual(["bob", "carol"]);
    });

    test("another cluster with the same id does not continue the migration", async () => {
      await using stage = new Stage();
      const peer = "http://127.0.0.1:1";
      const flags = [`--initial-advertise-peer-urls=${peer}`, `--initial-cluster=default=${peer}`];
      const { source, target, to, interrupt } = await pairOf(stage, quickEtcd({ flags }), start());
      const { url } = await stage.own(quickEtcd({ flags }));
      const twin = stage.client(url);
      const { clusterId } = (await put(source, "a")).header!;
      for (const key of ["x", "y"]) expect((await put(twin, key)).header!.clusterId).toBe(clusterId);
      await twin.call("compact", { revision: 3n, physical: true });
      await interrupt();
      expect(await stage.migrate("--from", url, "--to", to.url, ...atOnce).refusal()).toMatch(
        /another cluster|--discard/,
      );
      expect(await valuesOf(target)).toEqual({ a: "v" });
    });
  });

  test("a target that 0.5.0 has released is not reset", async () => {
    await using stage = new Stage();
    const dataDir = FolderCluster.unpack("scenarios/released-target").path("data");
    const { source, migrate } = await pairOf(
      stage,
      quickEtcd({ flags: sourceFlags }),
      startKeelson({ dataDir }),
    );
    await put(source, "a");
    expect(await migrate(...resetting).refusal()).toContain("already ended");
  });

  test("a target that this release has released is not reset", async () => {
    await using stage = new Stage();
    const dataDir = `${scratchDir("released")}/data`;
    const first = startKeelson({ dataDir });
    const { from, to, source, target, migrate, interrupt } = await pairOf(stage, quickEtcd(), first);
    await put(source, "a");
    await interrupt();
    await migrate("--release").result();
    await put(target, "live");
    expect(await migrate(...resetting).refusal()).toContain("already ended");
    await to.kill();
    const restarted = await pairOf(stage, Promise.resolve(from), startKeelson({ dataDir }));
    expect(await restarted.migrate(...resetting).refusal()).toContain("already ended");
  });

  test("after a migration back, the first script does not discard what Keelson has accepted since", async () => {
    await using stage = new Stage();
    const { from, to, source, target, migrate } = await pairOf(stage, quickEtcd(), startKeelson());
    await put(source, "a");
    await migrate("--cut-over", withoutFreeze).result();
    await Promise.all([put(target, "b"), addUser(target, "alice")]);
    await stage.migrate("--from", to.url, "--to", from.url, "--cut-over", withoutFreeze).result();
    await put(source, "c");
    expect(await migrate("--cut-over", withoutFreeze).result()).toMatchObject({
      keys: 3,
      leases: 0,
      users: 1,
    });
    expect((await target.call("leaseLeases", {})).leases).toEqual([]);
    await put(target, "d");
    expect(await migrate(...resetting).refusal()).toContain("already ended");
  });
}
