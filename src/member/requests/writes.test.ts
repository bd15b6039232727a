import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { Cluster } from "../../../test/sim/cluster";
import { newestLevel } from "../../base/feature-level";
import { PutRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import { type Author, Envelopes } from "./envelopes";

const put = { case: "put", value: create(PutRequestSchema, { key: Buffer.from("key") }) } as const;

function idempotency(name: string): Author {
  const key = Buffer.from(name);
  return { caller: { user: "" }, idempotency: { key, requestHash: Buffer.alloc(32, name) } };
}

test("the log records which user made a write", () => {
  const envelopes = new Envelopes(1n, 1n, () => newestLevel);
  expect(envelopes.wrap(put, 0, { caller: { user: "alice" } }).user).toBe("alice");
  expect(envelopes.wrap(put, 0).user).toBe("");
});

/** Creates a cluster of three in which one follower cannot apply entries, because its disks are full. */
function withStuckMember() {
  const cluster = new Cluster(3, 1, { logSegmentBytes: 16 * 1024 }).start();
  const { clock } = cluster;
  const leader = cluster.leader();
  cluster.until(() => cluster.running().every(({ state }) => state.featureLevel === newestLevel));
  const first = clock.settle(leader.propose(put, idempotency("first")));
  const [full] = cluster.followers();
  const { world } = cluster.node(full!.id);
  world.disk.budgetBytes = world.disk.usedBytes;
  world.fillDataDisk(true);
  cluster.until(() => {
    clock.settle(leader.propose(put));
    return full!.isStuck;
  });
  return { clock, leader, first, full: full!, world };
}

test("a write that the leader makes for a member with a wrong clock does not affect log time", () => {
  const { clock, leader, first, full, world } = withStuckMember();
  world.wallSkewMs = 3_600_000;
  clock.settle(full.propose(put, idempotency("second")));

  // Results of idempotent writes expire by log time. If it had jumped, the first result would be gone, and
  // the write would be made again.
  expect(clock.settle(leader.propose(put, idempotency("first"))).revision).toBe(first.revision);
  expect(Math.abs(leader.state.timeMs - clock.wallMs())).toBeLessThan(10_000);
});
