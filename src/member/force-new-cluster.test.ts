/** Tests --force-new-cluster on complete members: the survivor keeps all data, whenever the power fails. */
import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { Cluster, type Node } from "../../test/sim/cluster";
import { PutRequestSchema, RangeRequestSchema } from "../proto/gen/etcd/rpc_pb";
import { HistoryService } from "../service/browse/history";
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
  expect(await history.revisionAt(member.logTimeMs(), true)).toBe(11);

  // A flag that stays on the command line is not another recovery.
  const laterMs = member.logTimeMs();
  survivor.world.crash();
  wait();
  const restarted = force(survivor);
  clock.settle(restarted.ready());
  expect(await new HistoryService(restarted).revisionAt(laterMs, true)).toBe(11);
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
        // The marker file exists in every case.
        expect(world.disk.list("/data")).toContain("forced-new-cluster");
        found.add(world.logged.findLast(({ message }) => message.startsWith("--force-new-cluster"))!.message);
      }
    }
    expect([...found].sort().map((message) => message.split(";")[0])).toEqual([
      "--force-new-cluster has no effect because this is the only member",
      "--force-new-cluster removed all other members",
    ]);
  });
}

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
