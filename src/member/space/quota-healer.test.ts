import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { Cluster } from "../../../test/sim/cluster";
import { World } from "../../../test/sim/world";
import { isRefusal } from "../../base/errors";
import {
  AlarmType,
  CompactionRequestSchema,
  DeleteRangeRequestSchema,
  PutRequestSchema,
} from "../../proto/gen/etcd/rpc_pb";
import type { Member } from "../member";
import { raiseAlarm } from "../operations";

const quotaBytes = 1_000_000;
const healing = { quotaBytes, quotaCompactionKeepMs: 10_000 };

/** Writes 1 % of the quota. False if there is no space. */
function put({ clock }: Pick<World, "clock">, member: Member, key: string): boolean {
  const value = create(PutRequestSchema, { key: Buffer.from(key), value: new Uint8Array(quotaBytes / 100) });
  try {
    clock.settle(member.write({ case: "put", value }));
    return true;
  } catch (error) {
    if (!isRefusal(error, "noSpace")) throw error;
    return false;
  }
}

function fill(world: Pick<World, "clock">, member: Member, keyOf = (_at: number) => "key"): void {
  for (let at = 0; put(world, member, keyOf(at)); at++) world.clock.run(10);
  world.clock.run(2_000);
  expect(member.activeAlarm()).toBe("noSpace");
}

test("a steady writer is never refused, and neither early nor recent history is compacted", () => {
  const world = new World();
  const member = world.start(healing);
  for (let at = 0; at < 300; at++) {
    expect(put(world, member, "key")).toBe(true);
    world.clock.run(500);
    expect(member.state.compactedRevision).toBeLessThanOrEqual(at < 70 ? -1 : member.state.revision - 19);
  }
  expect(member.healer.done.freedBytes).toBeGreaterThan(2 * quotaBytes);
});

test("keys that fill the quota keep the alarm until they are deleted", () => {
  const world = new World();
  const member = world.start(healing);
  fill(world, member, (at) => `key-${at}`);
  world.clock.run(60_000);
  expect([member.activeAlarm(), member.healer.done.disarmed]).toEqual(["noSpace", 0]);
  const value = create(DeleteRangeRequestSchema, {
    key: Buffer.from("key-1"),
    rangeEnd: Buffer.from("key-4"),
  });
  world.clock.settle(member.write({ case: "deleteRange", value }));
  world.clock.run(15_000);
  expect(put(world, member, "again")).toBe(true);
});

test("in off mode nothing is compacted, but a manual compaction clears the alarm", () => {
  const world = new World();
  const member = world.start({ quotaBytes });
  fill(world, member);
  world.clock.run(60_000);
  expect(member.state.compactedRevision).toBe(-1);
  const value = create(CompactionRequestSchema, { revision: BigInt(member.state.revision) });
  world.clock.settle(member.write({ case: "compaction", value }));
  world.clock.run(3_000);
  expect(put(world, member, "again")).toBe(true);
});

test.each(["stop", "crash"])(
  "a larger quota after a %s clears the alarm, unless it was raised manually",
  (end) => {
    const world = new World();
    const before = world.start({ quotaBytes });
    fill(world, before);
    if (end === "stop") world.clock.settle(before.stop());
    world.crash();
    const member = world.start({ quotaBytes: 4 * quotaBytes });
    world.clock.run(3_000);
    expect(put(world, member, "again")).toBe(true);
    world.clock.settle(member.write(raiseAlarm(member.id, AlarmType.NOSPACE)));
    world.clock.run(60_000);
    expect(member.activeAlarm()).toBe("noSpace");
  },
);

test("the alarm of a failed member is also cleared", () => {
  const cluster = new Cluster(3, 1, healing).start();
  const leader = cluster.leader();
  const follower = cluster.followers()[0]!;
  fill(cluster, follower);
  cluster.crash(cluster.node(follower.id));
  cluster.clock.run(20_000);
  expect(put(cluster, leader, "again")).toBe(true);
  expect(cluster.fatal()).toEqual([]);
});

test("a restart does not clear another member's alarm", () => {
  const world = new World();
  const before = world.start(healing);
  world.clock.settle(before.write(raiseAlarm(7n, AlarmType.NOSPACE)));
  world.clock.settle(before.stop());
  world.crash();
  const member = world.start(healing);
  world.clock.run(10_000);
  expect(member.activeAlarm()).toBe("noSpace");
});
