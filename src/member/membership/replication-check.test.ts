import { expect, test } from "bun:test";
import { byLevel } from "../../../test/tools/level";
import { Cluster } from "../../../test/sim/cluster";
import { put } from "../../../test/sim/lagging";
import type { Member } from "../member";

const large = () => put("large", new Uint8Array(3_000));

/** Drops the appends with large entries that `member` sends or should receive. */
function dropLargeMessages({ network }: Cluster, { id }: Member): void {
  network.filter = (message) =>
    message.kind !== "append" ||
    (message.from !== id && message.to !== id) ||
    message.entries.every(({ data }) => data.length < 1_400);
}

test.each([3, 5])("of %d members, a leader whose entries are dropped is replaced within seconds", (size) => {
  for (let seed = 1; seed <= byLevel({ quick: 1, ci: 4 }); seed++) {
    const cluster = new Cluster(size, seed).start();
    const old = cluster.leader();
    dropLargeMessages(cluster, old);
    const lost = Promise.allSettled([old.write(large())]);
    const next = cluster.until(
      () => cluster.running().find((one) => one !== old && one.view.isLeader),
      7_000,
    );
    cluster.clock.settle(next.write(large()));
    expect(cluster.clock.settle(lost)[0].status).toBe("rejected");
    cluster.clock.run(20_000);
    expect(cluster.leader()).toBe(next);
    expect(cluster.node(old.id).world.logged.map(({ message }) => message)).toContainEqual(
      expect.stringContaining("resigning as leader"),
    );
  }
});

test.each(["one follower is down", "the followers' disks are full"])("the leader stays if %s", (problem) => {
  const cluster = new Cluster(3).start();
  const leader = cluster.leader();
  const { term } = leader.view;
  const followers = cluster.followers().map(({ id }) => cluster.node(id));
  if (problem === "one follower is down") {
    cluster.crash(followers[0]!);
    dropLargeMessages(cluster, leader);
  } else for (const { world } of followers) world.disk.failSyncs(1_000_000, "ENOSPC");
  expect(() => cluster.clock.settle(leader.write(large()))).toThrow("timed out");
  cluster.clock.run(10_000);
  expect([leader.view.isLeader, leader.view.term]).toEqual([true, term]);
  cluster.clock.settle(leader.linearizable());
});
