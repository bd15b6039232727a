/** Runs that overlap with each other or with clients of the target, and targets that are not as they seem. */
import { describe, expect, test } from "bun:test";
import { untilMembersAgree } from "../../tools/agreement";
import { startCluster } from "../../tools/cluster";
import { ensureReleased } from "../../tools/released";
import { keelsonCommand, startKeelson } from "../../tools/server";
import {
  atOnce,
  discarding,
  enableAuth,
  etcdStarter,
  pairOf,
  put,
  quickEtcd,
  Stage,
  valuesOf,
  withoutFreeze,
} from "./support";

const root = { name: "root", password: "pw" };

test("a forgotten run stops when another one takes over an etcd target", async () => {
  await using stage = new Stage();
  const { source, target, migrate } = await pairOf(stage, startKeelson(), quickEtcd());
  const forgotten = migrate();
  await forgotten.says("following");
  await migrate("--cut-over", withoutFreeze).result();
  await put(target, "a", "live");
  await put(source, "a", "late");
  await forgotten.says("another run has continued");
  expect(await valuesOf(target)).toEqual({ a: "live" });
});

test("a client's write to an etcd target stops the run instead of being overwritten", async () => {
  await using stage = new Stage();
  const { source, target, migrate } = await pairOf(stage, startKeelson(), quickEtcd());
  const run = migrate();
  await run.says("following");
  await put(target, "a", "own");
  await put(source, "a");
  await run.says("the target was changed");
  expect(await migrate(...atOnce).refusal()).toContain("--discard");
  expect(await valuesOf(target)).toEqual({ a: "own" });
});

describe.each([
  ["Keelson", () => startKeelson()],
  ["etcd", () => quickEtcd()],
])("into %s", (_name, start) => {
  test("a run that stalled during the freeze does not unfreeze the source after another has finished", async () => {
    await using stage = new Stage();
    const { source, to, migrate } = await pairOf(stage, quickEtcd(), start());
    // Leases without keys lengthen the freeze.
    await Promise.all(Array.from({ length: 3_000 }, () => source.call("leaseGrant", { TTL: 600n })));
    const stalled = migrate(...atOnce);
    await stalled.says("freezing the source");
    stalled.child.kill("SIGSTOP");
    await migrate(...atOnce).result();
    await put(stage.client(to.url), "live");
    for (const signal of ["SIGTERM", "SIGCONT"] as const) stalled.child.kill(signal);
    expect(await stalled.refusal()).toContain("another run");
    expect(await put(source, "late").catch(String)).toContain("corrupt");
  });

  test("a run that copies no users does not make later runs trust the target's", async () => {
    await using stage = new Stage();
    const { from, to, source, migrate } = await pairOf(stage, etcdStarter("3.5")(), start());
    await put(source, "a");
    await enableAuth(source, "pw");
    const run = (...words: string[]) =>
      migrate("--user=root:pw", "--overwrite", "--freeze-source", ...atOnce, ...words);
    await run().result();
    await stage.client(to.url, root).call("userAdd", { name: "bob", password: "b" });
    await run(...discarding(await run().refusal())).result();
    await stage
      .start([...keelsonCommand(), "ctl", "alarm", "disarm", "--endpoints", from.url, "--user=root:pw"])
      .output();
    expect(await run().refusal()).toContain('user "bob"');
  });

  test("the source's last user, deleted during an interruption, is deleted on the target", async () => {
    await using stage = new Stage();
    const { source, target, to, migrate, interrupt } = await pairOf(stage, quickEtcd(), start());
    await Promise.all([source.call("userAdd", { name: "old", password: "o" }), enableAuth(target, "pw")]);
    await interrupt("--to-user=root:pw");
    await source.call("userDelete", { name: "old" });
    await migrate("--to-user=root:pw", ...atOnce).result();
    expect((await stage.client(to.url, root).call("userList", {})).users).toEqual(["root"]);
  });
});

test.each(["--max-request-bytes=100000", "--max-txn-ops=4"])(
  "an etcd target with %s gets smaller batches",
  async (flag) => {
    await using stage = new Stage();
    const { source, migrate } = await pairOf(stage, startKeelson(), quickEtcd({ flags: [flag] }));
    for (let at = 0; at < 30; at++) await put(source, `${at}`, "x".repeat(30_000));
    expect(await migrate(...atOnce).result()).toMatchObject({ keys: 30 });
  },
);

test("the preview knows the uncompressed size, and a user who cannot get a password", async () => {
  await using stage = new Stage();
  const { source, target, migrate } = await pairOf(
    stage,
    startKeelson(),
    quickEtcd({ flags: ["--quota-backend-bytes=8000000"] }),
  );
  for (let at = 0; at < 100; at++) await put(source, `${at}`, "x".repeat(100_000));
  expect(await migrate("--dry-run").result()).toHaveProperty("space");
  await source.call("userAdd", { name: "app", password: "p" });
  await target.call("userAdd", { name: "app", options: { noPassword: true } });
  expect(await migrate("--dry-run").refusal()).toContain("--no-password");
});

test("a target with only a user is saved, and the next target is told that the source is stale", async () => {
  await using stage = new Stage();
  const { from, source, target, migrate } = await pairOf(stage, quickEtcd(), startKeelson());
  await Promise.all([put(source, "a"), target.call("userAdd", { name: "own", password: "p" })]);
  expect(await migrate("--reset-target", "--yes", ...atOnce).result()).toHaveProperty("savedTarget");
  const next = await pairOf(stage, Promise.resolve(from), startKeelson());
  expect(await next.migrate("--dry-run").result()).toMatchObject({
    source: expect.stringContaining("frozen"),
  });
});

test("a member of the last release agrees with the others on a state that has the record of a migration", async () => {
  // Building a release blocks this process, so it must not overlap the start of a server.
  const executable = ensureReleased();
  await using stage = new Stage();
  const started = startCluster({
    size: 3,
    firstStart: ({ name }) => (name === "m1" ? { executable } : {}),
  });
  const [from, cluster] = await Promise.all([stage.own(quickEtcd()), stage.own(started)]);
  await put(stage.client(from.url), "a");
  await stage.migrate("--from", from.url, "--to", cluster.endpoints, ...atOnce).result();
  const [older, newer] = cluster.founders;
  await older!.stop();
  await older!.start({ begin: [], executable });
  await untilMembersAgree(
    () => fetch(`${older!.clientUrl}/api/v1/overview`),
    () => cluster.founders.map(({ server }) => server!.log()),
  );
  expect(await valuesOf(stage.client(newer!.clientUrl))).toEqual({ a: "v" });
});
