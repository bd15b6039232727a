/** Mistakes that would leave two clusters with the same ids, or none. */
import { afterEach, expect, test } from "bun:test";
import { cpSync, existsSync, readdirSync, readFileSync, renameSync, rmSync } from "node:fs";
import { type Cluster, type ClusterMember, listed, startCluster } from "../tools/cluster";
import {
  type ManagedCluster,
  newManagedCluster,
  readiness,
  startManagedCluster,
  waitsWith,
} from "../tools/managed-cluster";
import { ensureReleased } from "../tools/released";
import { until, untilAnswered } from "../tools/until";

let cluster: Cluster;
afterEach(() => cluster.kill());

/**
 * Starts the named member on the last release, which keeps the cluster at a feature level that this release supports.
 */
const withOlderMember = (name: string) => ({
  firstStart: (member: ClusterMember) => (member.name === name ? { executable: ensureReleased() } : {}),
});

test("the wiped founder of a grown cluster stops, and does not start again", async () => {
  cluster = await startCluster({ size: 1, kind: "keelson" });
  const founder = cluster.members[0]!;
  const joiner = await cluster.newMember();
  await joiner.start({ begin: ["--name", joiner.name, "--join", founder.clientUrl] }, 30_000);
  await founder.kill();
  rmSync(founder.dataDir, { recursive: true });
  expect((await founder.refused()).log).toContain("was emptied, rolled back or not mounted");
  await joiner.kill();
  expect((await founder.refused()).log).toContain("was emptied, rolled back or not mounted");
});

test("a managed founder that is rolled back to a cluster of one serves no client", async () => {
  const managed = (cluster = await startManagedCluster({ size: 1 }));
  const founder = managed.members[0]!;
  const firstDay = { begin: managed.managedFlags(founder) };
  await founder.stop();
  cpSync(founder.dataDir, `${founder.dataDir}-old`, { recursive: true });
  await founder.start(firstDay);
  const request = { method: "PUT", headers: { "content-type": "application/json" }, body: '{"size":2}' };
  expect((await fetch(`${founder.clientUrl}/api/v1/managed/size`, request)).ok).toBe(true);
  await managed.launch(await managed.newMember());
  await managed.voters();
  await managed.wipe(founder);
  cpSync(`${founder.dataDir}-old`, founder.dataDir, { recursive: true });
  const logged = founder.server!.log().length;
  const server = await managed.launch(founder, firstDay);
  await waitsWith(founder, "belongs to another cluster or history");
  expect(server.log().slice(logged)).not.toContain("ready to serve");
});

test("--force-new-cluster is refused beside a quorum or a newer log, except on a copy", async () => {
  cluster = await startCluster({ size: 3, kind: "keelson" });
  const [m1, m2, m3] = cluster.members as [ClusterMember, ClusterMember, ClusterMember];
  const forced = { begin: ["--force-new-cluster"] };
  await m1.stop();
  expect((await m1.refused(forced)).log).toContain("would split the cluster");
  const copy = await cluster.newMember();
  cpSync(m1.dataDir, copy.dataDir, { recursive: true });
  await copy.start(forced);
  expect(await listed(copy)).toHaveLength(1);
  await (await cluster.etcdctl([m2])).ok(["put", "newer", "1"]);
  await m3.kill();
  expect((await m1.refused(forced)).log).toContain("would discard writes");
});

test.each(["this release", "the last release"])(
  "a copy starts only once its original (%s) has stopped",
  async (name) => {
    cluster = await startCluster({
      size: 2,
      kind: "keelson",
      ...(name === "the last release" && withOlderMember("m2")),
    });
    const [original, copy] = [cluster.members[0]!, await cluster.newMember()];
    await original.stop();
    cpSync(original.dataDir, copy.dataDir, { recursive: true });
    await original.start(name === "the last release" ? { executable: ensureReleased() } : {});
    expect((await copy.refused({ begin: [] })).log).toContain(`is already running at ${original.peerUrl}`);
    await (await cluster.etcdctl([original])).ok(["put", "key", "after the first copy"]);
    await original.stop();
    // The first copy lacks entries that the original has acknowledged since, so the leader's heartbeat would stop it.
    rmSync(copy.dataDir, { recursive: true });
    cpSync(original.dataDir, copy.dataDir, { recursive: true });
    await copy.start({ begin: [] });
    const read = await (await cluster.etcdctl([copy])).ok(["get", "key", "--consistency=s"]);
    expect(read).toContain("after the first copy");
  },
);

test("a member can move after a member of the last release has taken its address", async () => {
  // The two cannot reach each other yet, so the others must keep the leadership.
  cluster = await startCluster({ size: 5, kind: "keelson", ...withOlderMember("m2") });
  const [m1, m2] = cluster.members as [ClusterMember, ClusterMember];
  const moved = await cluster.newMember();
  await m1.stop();
  await m2.stop();
  renameSync(m1.dataDir, moved.dataDir);
  renameSync(m2.dataDir, m1.dataDir);
  await m1.start({ begin: ["--name", m2.name], executable: ensureReleased() });
  await moved.start({ begin: ["--name", m1.name] });
  expect(await listed(moved)).toHaveLength(5);
});

/**
 * Writes a key while m1 is down, and then recovers the cluster from m1 with --force-new-cluster. When m2 rejoins, it must
 * retain its old data, which has the only copy of that key. The caller must stop m1 first.
 */
async function expectRepairToKeepWrites(managed: ManagedCluster): Promise<void> {
  const [m1, m2, m3] = managed.members as [ClusterMember, ClusterMember, ClusterMember];
  await (await cluster.etcdctl([m2])).ok(["put", "newer", "1"]);
  await m2.kill();
  await managed.wipe(m3);
  await m1.start({ begin: ["--force-new-cluster"] });
  await m3.start({ begin: ["--name", m3.name, "--join", m1.clientUrl] }, 30_000);
  await managed.voters([m1, m3]);
  await cluster.stop();
  for (const member of [m1, m3]) await managed.launch(member);
  await managed.voters([m1, m3]);
  await managed.launch(m2);
  await managed.voters();
  expect(readdirSync(m2.dataDir)).toContain("set-aside-1-kept");
  const forkOf = ({ dataDir }: ClusterMember) =>
    JSON.parse(readFileSync(`${dataDir}/managed.json`, "utf8")).note.fork;
  await until("m3 has stored the fork", () => forkOf(m3) !== undefined);
  expect([forkOf(m2), forkOf(m3)]).toEqual([forkOf(m1), forkOf(m1)]);
}

test("a repair keeps the writes that were left behind by a force and a join outside managed mode", async () => {
  const managed = (cluster = await startManagedCluster({ size: 3 }));
  const m1 = managed.members[0]!;
  await untilAnswered("m1 has the cluster's record", async () =>
    (await (await fetch(`${m1.clientUrl}/api/v1/managed`)).text()).includes('"formed"'),
  );
  await m1.stop();
  await expectRepairToKeepWrites(managed);
});

test("a repair also keeps them if the forced member stopped before the cluster had a record", async () => {
  const managed = (cluster = await newManagedCluster({ size: 3 }));
  // Long Raft timers delay the creation of the managed record until the members have been killed.
  const flags = ["--heartbeat-interval=5000", "--election-timeout=50000"];
  await Promise.all(managed.members.map((member) => managed.launch(member, { flags })));
  await until("all members have a database", () =>
    managed.members.every(({ dataDir }) => existsSync(`${dataDir}/state-1`)),
  );
  await cluster.kill();
  const others = managed.members.slice(1);
  for (const member of others) await managed.launch(member);
  await until("m2 is ready", async () => (await readiness(others[0]!)) === "ok");
  await expectRepairToKeepWrites(managed);
});

test("managed members that all restart at new addresses find each other", async () => {
  const old = (cluster = await startManagedCluster({ size: 2 }));
  await old.stop();
  const moved = (cluster = await newManagedCluster({ size: 2 }));
  for (const [at, member] of moved.members.entries()) {
    cpSync(old.members[at]!.dataDir, member.dataDir, { recursive: true });
    await moved.launch(member);
  }
  const areRegistered = async () => {
    const text = JSON.stringify(await listed(moved.members[0]!));
    return moved.members.every(({ peerUrl }) => text.includes(peerUrl));
  };
  await untilAnswered("both addresses are registered", areRegistered, 40_000);
  await moved.leader();
});
