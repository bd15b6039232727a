/**
 * Tests members with full disks. A leader with a full disk steps down, and writes stop
 * only if a majority has no space.
 */
import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { Cluster } from "../../../test/sim/cluster";
import { refuse } from "../../base/errors";
import { AlarmType, PutRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import type { Member } from "../member";

function put(key: string) {
  const request = create(PutRequestSchema, { key: new TextEncoder().encode(key) });
  return { case: "put", value: request } as const;
}

/** Fills the disk of the data and the log completely. */
function fill(cluster: Cluster, { id }: Member): void {
  const { world } = cluster.node(id);
  world.disk.budgetBytes = world.disk.usedBytes;
  world.fillDataDisk(true);
}

function free(cluster: Cluster, { id }: Member): void {
  const { world } = cluster.node(id);
  world.disk.budgetBytes = Number.POSITIVE_INFINITY;
  world.fillDataDisk(false);
}

/**
 * Writes one key after the other for a while. Returns the longest time that a write
 * took, in virtual milliseconds.
 */
function writeFor(cluster: Cluster, via: () => Member, durationMs: number): number {
  const { clock } = cluster;
  const endMs = clock.monotonicMs() + durationMs;
  let longestMs = 0;
  for (let i = 0; clock.monotonicMs() < endMs; i++) {
    const startedAtMs = clock.monotonicMs();
    clock.settle(via().write(put(`key-${i}`)));
    longestMs = Math.max(longestMs, clock.monotonicMs() - startedAtMs);
    clock.run(20);
  }
  return longestMs;
}

test("a follower with a full disk does not block the cluster, and recovers when space is freed", () => {
  const cluster = new Cluster(3, 1, { logSegmentBytes: 16 * 1024 }).start();
  const leader = cluster.leader();
  const [full, sound] = cluster.followers();
  fill(cluster, full!);
  expect(writeFor(cluster, () => sound!, 10_000)).toBeLessThan(500);
  expect(cluster.leader(1)).toBe(leader);
  expect(full!.state.appliedIndex).toBeLessThan(leader.state.appliedIndex);
  for (const member of cluster.running()) expect(member.alarms()).toEqual([]);

  // The member with the full disk still serves writes, because the leader makes them for it.
  expect(full!.keepsUp).toBe(false);
  expect(writeFor(cluster, () => full!, 2_000)).toBeLessThan(500);
  const lease = { $typeName: "etcdserverpb.LeaseGrantRequest", ID: 7n, TTL: 60n } as const;
  const granted = cluster.clock.settle(full!.write({ case: "leaseGrant", value: lease }, "lease-grant"));
  expect(granted.ttlSeconds).toBe(60);
  const request = create(PutRequestSchema, { key: Buffer.from("a"), lease: 99n });
  expect(() => cluster.clock.settle(full!.write({ case: "put", value: request }))).toThrow(
    refuse("leaseNotFound").message,
  );
  const askedAtMs = cluster.clock.monotonicMs();
  expect(() => cluster.clock.settle(full!.linearizable())).toThrow("timed out");
  expect(cluster.clock.monotonicMs() - askedAtMs).toBeLessThan(2_000);

  free(cluster, full!);
  cluster.until(() => full!.state.appliedIndex === leader.state.appliedIndex, 5_000);
  cluster.clock.settle(full!.write(put("through the one that was full")));
  expect(full!.keepsUp).toBe(true);
  expect(cluster.fatal()).toEqual([]);
});

test("a leader with a full disk transfers to a member with free space, not the one with the longest log", () => {
  const cluster = new Cluster(5, 2, { logSegmentBytes: 16 * 1024 }).start();
  const leader = cluster.leader();
  const [alsoShort, ...sound] = cluster.followers();
  cluster.node(alsoShort!.id).world.disk.freeBytes = () => 0;
  cluster.clock.run(2_000);
  fill(cluster, leader);
  expect(writeFor(cluster, () => sound[0]!, 3_000)).toBeLessThan(2_500);
  expect(sound.map(({ id }) => id)).toContain(cluster.leader(3).id);
  expect(cluster.fatal()).toEqual([]);
});

test("if a majority has full disks, all members reject writes with etcd's error and recover automatically", () => {
  const cluster = new Cluster(3, 3).start();
  const { clock } = cluster;
  clock.settle(cluster.leader().write(put("before")));
  const full = cluster.running().slice(0, 2);
  for (const { id } of full) cluster.node(id).world.disk.freeBytes = () => 0;
  clock.run(3_000);
  for (const member of cluster.running()) {
    expect(() => clock.settle(member.write(put("refused")))).toThrow(refuse("noSpace").message);
    expect(member.alarms().map(({ memberID, alarm }) => [memberID, alarm])).toEqual(
      full
        .map(({ id }) => id)
        .sort()
        .map((id) => [id, AlarmType.NOSPACE]),
    );
    clock.settle(member.linearizable());
  }
  cluster.node(full[0]!.id).world.disk.freeBytes = () => Number.POSITIVE_INFINITY;
  clock.run(5_000);
  for (const member of cluster.running()) {
    clock.settle(member.write(put(`again-${member.id}`)));
    expect(member.alarms()).toEqual([]);
  }
  // The member that is still short of space does not lead.
  expect(cluster.leader().id).not.toBe(full[1]!.id);
});
