import { create } from "@bufbuild/protobuf";
import { expect, test } from "bun:test";
import { Cluster, type Node, peerUrl } from "../../../test/sim/cluster";
import { World } from "../../../test/sim/world";
import { featuresByLevel, floorLevel, newestLevel } from "../../base/feature-level";
import { PutRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import type { Member } from "../member";
import { holdCondition, ownLevels } from "./held-level";

const heldLevel = newestLevel - 1;
const put = { case: "put", value: create(PutRequestSchema, { key: Buffer.from("k") }) } as const;

function restart(cluster: Cluster, node: Node, options: Node["options"]): void {
  cluster.crash(node);
  node.member = node.world.open({ ...node.options, ...options });
  cluster.clock.settle(node.member.ready());
}

function levelsAfterWrites(cluster: Cluster): number[] {
  cluster.leader();
  cluster.clock.run(5_000);
  for (const member of cluster.running()) cluster.clock.settle(member.write(put, "put"));
  expect(cluster.fatal()).toEqual([]);
  return [...new Set(cluster.running().map(({ state }) => state.featureLevel))];
}

const conditionOf = ({ conditions }: Member) =>
  conditions.list().find(({ name }) => name === "feature-level");

test.each([
  [heldLevel, heldLevel],
  [newestLevel, newestLevel],
  [newestLevel + 1, newestLevel],
])("a new single member that holds level %d rises to %d", (held, reached) => {
  const world = new World();
  const member = world.start({ heldLevel: held });
  world.clock.run(3_000);
  expect(world.clock.settle(member.reachesLevel(newestLevel))).toBe(reached === newestLevel);
  expect(member.state.featureLevel).toBe(reached);
});

test.each([0, 1, 2])("member %d alone holds the level, also while it is down", (position) => {
  const cluster = new Cluster(3);
  const holder = cluster.nodes[position]!;
  Object.assign(holder.options, { heldLevel });
  cluster.start();
  expect(levelsAfterWrites(cluster)).toEqual([heldLevel]);
  expect(cluster.running().filter(conditionOf)).toEqual([holder.member!]);
  expect(conditionOf(holder.member!)?.text).toStartWith(`Holding the feature level at ${heldLevel}.`);
  cluster.crash(holder);
  expect(levelsAfterWrites(cluster)).toEqual([heldLevel]);
  restart(cluster, holder, { newestLevel: heldLevel });
  expect(levelsAfterWrites(cluster)).toEqual([heldLevel]);
  restart(cluster, holder, { heldLevel: undefined });
  expect(levelsAfterWrites(cluster)).toEqual([newestLevel]);
});

test("a member that restarts or joins with a hold below the cluster's level works, and says that it is too late", () => {
  const cluster = new Cluster(3).start();
  const restarted = cluster.nodes[0]!;
  cluster.clock.run(5_000);
  restart(cluster, restarted, { heldLevel });
  cluster.clock.run(10_000);
  const leader = cluster.leader();
  const added = cluster.clock.settle(leader.membership.add({ peerUrls: [peerUrl("m4")], isLearner: true }));
  const members = added.members.flatMap(({ ID, peerURLs }) =>
    ID === added.id ? [] : { id: ID, peerUrls: peerURLs },
  );
  const plan = { clusterId: leader.clusterId, memberId: added.id, name: "m4", members, promote: false };
  const joiner = cluster.join("m4", plan, { heldLevel });
  expect(levelsAfterWrites(cluster)).toEqual([newestLevel]);
  for (const { member, world } of [restarted, joiner]) {
    expect(cluster.leader().newestLevelOf(member!.id)).toBe(newestLevel);
    expect(conditionOf(member!)?.text).toContain("is no longer possible");
    expect(world.logged.filter(({ message }) => message.includes("is no longer possible"))).toHaveLength(1);
  }
});

test.each([
  [9, 9, true, "failed", "Holding the feature level at 9. Waiting: replacing the whole store while locks"],
  [8, 9, true, "failed", "level 8 is no longer possible. Waiting: replacing the whole store"],
  [9, 10, false, "failed", "level 9 is no longer possible. No features are waiting."],
  [9, 9, false, "not-checked", "not in sync"],
  [10, 10, true, "verified", "Holding the feature level at 10. No features are waiting."],
] as const)("a hold of %d at level %d (in sync: %p) is %s", (held, level, isInSync, state, text) => {
  const condition = holdCondition({ heldLevel: held, newestLevel: 10 }, level, isInSync)!;
  expect(condition).toMatchObject({ state, text: expect.stringContaining(text) });
  expect(condition.advisory === true).toBe(state === "failed");
});

test("a hold below the floor is not announced, also by a member that is catching up", () => {
  expect(ownLevels({ heldLevel: 8 }, 1)).toEqual({ oldest: 1, newest: floorLevel, supported: newestLevel });
});

test("every level that can be held back names its features", () => {
  const levels = Array.from({ length: newestLevel - floorLevel }, (_, at) => floorLevel + 1 + at);
  expect([...featuresByLevel.keys()]).toEqual(levels);
});
