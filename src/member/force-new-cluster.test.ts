/** Tests --force-new-cluster on complete members: the survivor keeps all data, whenever the power fails. */
import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { Cluster, type Node, peerUrl } from "../../test/sim/cluster";
import { nobody } from "../api/caller";
import { attempt } from "../base/attempt";
import { floorLevel } from "../base/feature-level";
import { PutRequestSchema, RangeRequestSchema } from "../proto/gen/etcd/rpc_pb";
import { HistoryService } from "../service/browse/history";
import { raiseMin } from "../state/restore/raised-revision";
import type { Member } from "./member";

function put(key: string) {
  const value = create(PutRequestSchema, { key: new TextEncoder().encode(key), value: new Uint8Array(9) });
  return { case: "put", value } as const;
}

function keys(member: Member): number {
  const all = { key: new Uint8Array(1), rangeEnd: new Uint8Array(1) };
  return member.state.keys.range(create(RangeRequestSchema, all)).count;
}

/** Creates a cluster with ten acknowledged writes, and stops all members. One of them survives. */
function disaster(seed: number, size = 3): { cluster: Cluster; survivor: Node } {
  const cluster = new Cluster(size, seed).start();
  const leader = cluster.leader();
  for (let count = 1; count <= 10; count++) cluster.clock.settle(leader.write(put(`k${count}`)));
  cluster.until(() => cluster.running().every((member) => keys(member) === 10));
  for (const node of cluster.nodes) cluster.crash(node);
  return { cluster, survivor: cluster.nodes[seed % size]! };
}

function force({ world, options }: Node, forceNewCluster = true): Member {
  return world.open({ ...options, forceNewCluster });
}

/**
 * Stops a member at a sync of its disk, the one with the number `limit`. That sync may have taken effect, but
 * it never completes, and neither do later ones.
 */
function stopAtSync({ world: { disk } }: Node, limit: number, effective: boolean): () => void {
  const open = disk.open.bind(disk);
  let syncs = 0;
  disk.open = (path, mode) => {
    const file = open(path, mode);
    const sync = file.sync.bind(file);
    file.sync = async () => {
      if (++syncs < limit) return sync();
      if (syncs === limit && effective) await sync();
      return new Promise(() => {});
    };
    return file;
  };
  return () => {
    disk.open = open;
  };
}

const alone = (member: Member) => member.state.cluster.members().map(({ ID }) => ID);

/** Checks that the ten writes of `disaster` were followed by exactly one raise. */
function expectRaisedOnce({ state }: Member): void {
  expect(Math.floor((state.revision - 11) / raiseMin)).toBe(1);
  expect(state.compactedRevision).toBe(state.revision);
}

test.each([1, 3])("a lookup by time is refused before the recovery of a cluster of %d", async (size) => {
  const { cluster, survivor } = disaster(1, size);
  const { clock } = cluster;
  const wait = () => clock.settle(new Promise<void>((resolve) => void clock.after(5_000, resolve)));
  wait();
  const member = force(survivor);
  clock.settle(member.ready());
  const history = new HistoryService(member);
  await expect(history.revisionAt(member.logTimeMs() - 3_000, true)).rejects.toThrow("recovered after");
  wait();
  expect(await history.revisionAt(member.logTimeMs(), true)).toBe(member.state.revision);

  // A flag that stays on the command line is not another recovery.
  const laterMs = member.logTimeMs();
  survivor.world.crash();
  wait();
  const restarted = force(survivor);
  clock.settle(restarted.ready());
  expect(await new HistoryService(restarted).revisionAt(laterMs, true)).toBe(member.state.revision);
});

for (const seed of [1, 2, 3, 4, 5, 6]) {
  test(`a survivor continues alone with all data, also after a restart without the flag (seed ${seed})`, () => {
    const { cluster, survivor } = disaster(seed);
    let member = force(survivor);
    cluster.clock.settle(member.ready());
    expect(keys(member)).toBe(10);
    expect(alone(member)).toEqual([member.id]);
    cluster.clock.settle(member.write(put("after")));
    survivor.world.crash();
    member = force(survivor, false);
    cluster.clock.settle(member.ready());
    expect(keys(member)).toBe(11);
    expect(alone(member)).toEqual([member.id]);
    expect(survivor.world.fatal).toEqual([]);
  });

  test(`survives a power failure at any sync, before or after it takes effect (seed ${seed})`, () => {
    /**
     * The log messages of the second starts, which show whether they rewrote the
     * membership or found it rewritten.
     */
    const found = new Set<string>();
    for (const effective of [true, false]) {
      for (let limit = 1; ; limit++) {
        const { cluster, survivor } = disaster(seed);
        const { world } = survivor;
        const restore = stopAtSync(survivor, limit, effective);
        let over = true;
        try {
          force(survivor);
        } catch {
          over = false;
        }
        restore();
        if (over) break;
        world.crash();
        const member = force(survivor);
        cluster.clock.settle(member.ready());
        expect(keys(member)).toBe(10);
        expect(alone(member)).toEqual([member.id]);
        expectRaisedOnce(member);
        // The marker file exists in every case.
        expect(world.disk.list("/data")).toContain("forced-new-cluster");
        found.add(world.logged.findLast(({ message }) => message.startsWith("--force-new-cluster"))!.message);
      }
    }
    expect([...found].sort().map((message) => message.split(";")[0])).toEqual([
      "--force-new-cluster found no other members to remove",
      "--force-new-cluster has no effect because this is the only member",
      "--force-new-cluster removed all other members",
    ]);
  });

  test(`a start without the flag finishes an interrupted recovery (seed ${seed})`, () => {
    const sizes = new Set<number>();
    for (let limit = 1; ; limit++) {
      const { cluster, survivor } = disaster(seed);
      const restore = stopAtSync(survivor, limit, true);
      const isOver = attempt(() => force(survivor)) !== undefined;
      restore();
      if (isOver) break;
      survivor.world.crash();
      const member = force(survivor, false);
      cluster.clock.run(3_000);
      sizes.add(alone(member).length);
      if (alone(member).length > 1) expect(member.state.revision).toBeLessThanOrEqual(11);
      else {
        expectRaisedOnce(member);
        expect(survivor.world.disk.list("/data")).toContain("forced-new-cluster");
      }
    }
    expect(sizes).toContain(1);
  });
}

test.each([1, 3])("the history is stored, and the revision raised once, in a cluster of %d", (size) => {
  const { cluster, survivor } = disaster(1, size);
  const stored: number[] = [];
  const storeHistory = async ({ appliedIndex }: { appliedIndex: number }) =>
    String(stored.push(appliedIndex));
  for (const forceNewCluster of [true, true, false]) {
    const member = survivor.world.start({ ...survivor.options, forceNewCluster, storeHistory });
    cluster.clock.run(3_000);
    expectRaisedOnce(member);
    expect([keys(member), stored.length]).toEqual([10, 1]);
    survivor.world.crash();
  }
});

test("a second recovery, from another survivor, starts above all revisions of the first", () => {
  const { cluster } = disaster(1);
  const first = force(cluster.nodes[0]!);
  for (let count = 0; count < 20; count++) cluster.clock.settle(first.write(put("lost again")));
  const seen = first.state.revision;
  cluster.nodes[0]!.world.crash();
  cluster.clock.run(1_000);
  expect(force(cluster.nodes[1]!).state.compactedRevision).toBeGreaterThan(seen);
});

test("etcd's kind of recovery keeps the revision and the history", () => {
  const { survivor } = disaster(1);
  const { state } = survivor.world.start({
    ...survivor.options,
    forceNewCluster: true,
    keepsRevisions: true,
  });
  expect([state.revision, state.compactedRevision, state.cluster.members().length]).toEqual([11, -1, 1]);
});

test("a recovery on a full disk serves nothing, and finishes once there is space", () => {
  const { cluster, survivor } = disaster(1);
  survivor.world.fillDataDisk(true);
  for (const isForced of [true, false])
    expect(() => force(survivor, isForced)).toThrow("not enough disk space to finish the forced recovery");
  survivor.world.fillDataDisk(false);
  const member = force(survivor);
  cluster.clock.settle(member.ready());
  expect(keys(member)).toBe(10);
  expectRaisedOnce(member);
});

test("a member that joins gets the raised revision in a snapshot, at a held feature level too", () => {
  const cluster = new Cluster(3, 1, { heldLevel: floorLevel }).start();
  for (let count = 1; count <= 10; count++) cluster.clock.settle(cluster.leader().write(put(`k${count}`)));
  const survivor = cluster.node(cluster.leader().id);
  for (const node of cluster.nodes) cluster.crash(node);
  const forced = (survivor.member = force(survivor));
  cluster.clock.settle(forced.ready());
  cluster.clock.settle(forced.membership.add({ peerUrls: [peerUrl("m4")], isLearner: true }));
  const members = forced.state.cluster.members();
  const { member, world } = cluster.join("m4", {
    clusterId: forced.clusterId,
    memberId: members.find(({ ID }) => ID !== forced.id)!.ID,
    name: "m4",
    members: [{ id: forced.id, peerUrls: [peerUrl(survivor.name)] }],
    promote: false,
  });
  cluster.clock.settle(member!.ready());
  expectRaisedOnce(member!);
  expect(world.logged.map(({ message }) => message)).toContain("installed the leader's snapshot");
  expect([member!.state.featureLevel, cluster.fatal()]).toEqual([floorLevel, []]);
});

/** The survivor has logged a restore of an empty store, and two later writes, but has applied none. */
function disasterDuringRestore(): { cluster: Cluster; survivor: Node } {
  const cluster = new Cluster(3).start();
  const leader = cluster.leader();
  cluster.clock.run(3_000);
  leader.state.flush();
  const bytes = leader.state.database.serialize();
  cluster.clock.settle(leader.write(put("replaced")));
  cluster.clock.run(3_000);
  const survivor = cluster.node(cluster.followers()[0]!.id);
  const sha256 = Bun.SHA256.hash(bytes, "hex");
  const request = { source: "a file", snapshotRevision: 1, bytes: bytes.length, sha256, withUsers: false };
  const job = {
    caller: nobody,
    canceled: false,
    progress: (done: number) => void (done === bytes.length && survivor.world.holdApply()),
  };
  cluster.clock.settle(leader.storage.restore.coordinator.replace(bytes, request, job));
  for (const key of ["later-1", "later-2"]) cluster.clock.settle(leader.write(put(key)));
  cluster.clock.run(500);
  expect(keys(survivor.member!)).toBe(1);
  for (const node of cluster.nodes) cluster.crash(node);
  return { cluster, survivor };
}

test("a restore that the survivor had not applied yet takes effect before the raise", () => {
  const { cluster, survivor } = disasterDuringRestore();
  const member = force(survivor);
  cluster.clock.settle(member.ready());
  expect(keys(member)).toBe(2);
  expect(member.storage.restore.coordinator.list()).toHaveLength(1);
  expectRaisedOnce(member);
});

test("a recovery fails if the file of such a restore is missing", () => {
  const { survivor } = disasterDuringRestore();
  const { disk } = survivor.world;
  for (const name of disk.list("/data/restores")) disk.remove(`/data/restores/${name}`);
  expect(() => force(survivor)).toThrow(/restores.\w+\.db is missing; force another member/);
});

test("new founding members ignore the flag, and do not split if it stays set", () => {
  const cluster = new Cluster(3, 1, { forceNewCluster: true }).start();
  cluster.clock.settle(cluster.leader().write(put("first")));
  for (const node of cluster.nodes) cluster.crash(node);
  cluster.start();
  for (const member of cluster.running()) expect(alone(member).length).toBe(3);
  cluster.clock.settle(cluster.leader().write(put("second")));
  cluster.until(() => cluster.running().every((member) => keys(member) === 2));
  expect(cluster.fatal()).toEqual([]);
});

test("works after an uncommitted attempt to remove the lost member", () => {
  const cluster = new Cluster(2).start();
  const leader = cluster.leader();
  const lost = cluster.followers()[0]!;
  cluster.clock.settle(leader.write(put("before")));
  cluster.clock.run(6_000);
  cluster.crash(cluster.node(lost.id));
  const [removal] = cluster.clock.settle(Promise.allSettled([leader.membership.remove(lost.id)]));
  expect(removal.status).toBe("rejected");
  const survivor = cluster.node(leader.id);
  cluster.crash(survivor);
  const member = force(survivor);
  cluster.clock.settle(member.write(put("after")));
  expect([keys(member), alone(member)]).toEqual([2, [member.id]]);
});

test("takes effect again after a start without the flag, but only once", () => {
  const cluster = new Cluster(3, 1, { forceNewCluster: true }).start();
  for (const node of cluster.nodes) cluster.crash(node);
  const survivor = cluster.nodes[0]!;
  force(survivor, false);
  survivor.world.crash();
  const member = force(survivor);
  cluster.clock.settle(member.membership.add({ peerUrls: ["http://new:2380"], isLearner: true }));
  survivor.world.crash();
  const restarted = force(survivor);
  cluster.clock.settle(restarted.ready());
  expect(alone(restarted)).toHaveLength(2);
});
