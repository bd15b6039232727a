import { create } from "@bufbuild/protobuf";
import { expect, test } from "bun:test";
import { Cluster, type Node, peerUrl } from "../../../test/sim/cluster";
import { World } from "../../../test/sim/world";
import { firstLevel, newestLevel } from "../../base/feature-level";
import { PutRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import type { Join } from "../../state/managed-record";
import type { Member } from "../member";
import { FeatureLevel, freePlaceMs } from "./feature-level";

const released = { newestLevel: firstLevel };
const put = {
  case: "put",
  value: create(PutRequestSchema, { key: Buffer.from("k"), value: Buffer.from("v") }),
} as const;

/** Restarts a member, either with the first release or with this one. */
function restart(cluster: Cluster, node: Node, options = {}): Member {
  cluster.crash(node);
  node.member = node.world.open({ ...node.options, ...options });
  cluster.clock.settle(node.member.ready());
  return node.member;
}

function levels(cluster: Cluster): number[] {
  return cluster.running().map(({ state }) => state.featureLevel);
}

test("a single member raises the feature level at startup", () => {
  const world = new World();
  const member = world.start();
  world.clock.run(50);
  expect(member.state.featureLevel).toBe(newestLevel);
  world.crash();
  expect(world.start().state.featureLevel).toBe(newestLevel);
});

test.each([1, 2, 3, 4, 5])(
  "a new cluster that loses a follower at once has the newest level (seed %d)",
  (seed) => {
    const cluster = new Cluster(3, seed).start();
    cluster.crash(cluster.node(cluster.followers()[0]!.id));
    cluster.clock.run(5_000);
    expect(levels(cluster)).toEqual([newestLevel, newestLevel]);
  },
);

test("a leader that replays its log does not overlook a member that was added later in it", () => {
  const cluster = new Cluster(1, 1, released).start();
  const [only] = cluster.nodes as [Node];
  // Wait for a checkpoint, so that after the crash the database lacks only the learner added below.
  cluster.clock.run(65_000);
  cluster.clock.settle(only.member!.membership.add({ peerUrls: [peerUrl("m2")], isLearner: true }));
  cluster.crash(only);
  const release = only.world.holdApply();
  const member = (only.member = only.world.open({ ...only.options, newestLevel }));
  cluster.clock.run(2_000);
  expect([member.view.isLeader, member.state.cluster.members().length]).toEqual([true, 1]);
  release();
  cluster.clock.run(5_000);
  expect(member.state.cluster.members()).toHaveLength(2);
  expect(levels(cluster)).toEqual([firstLevel]);
});

test("while a member runs the first release, all members write its formats and can downgrade", () => {
  const cluster = new Cluster(3, 1, released).start();
  const [first, second, third] = cluster.nodes as [Node, Node, Node];
  const isAtFirst = (): void => {
    cluster.leader();
    cluster.clock.run(5_000);
    for (const member of cluster.running()) cluster.clock.settle(member.write(put, "put"));
    expect(levels(cluster)).toEqual([firstLevel, firstLevel, firstLevel]);
    // A member of the first release would have stopped at an entry that it does not know.
    expect(cluster.fatal()).toEqual([]);
  };
  restart(cluster, first, { newestLevel });
  isAtFirst();
  restart(cluster, second, { newestLevel });
  isAtFirst();
  restart(cluster, first, released);
  isAtFirst();
  restart(cluster, first, { newestLevel });
  // The last member is stopped. It might come back with the first release.
  cluster.crash(third);
  cluster.leader();
  cluster.clock.run(5_000);
  expect(levels(cluster)).toEqual([firstLevel, firstLevel]);
  third.member = third.world.open({ ...third.options, newestLevel });
  cluster.until(
    () => levels(cluster).every((level) => level === newestLevel) && cluster.running().length === 3,
  );
  for (const member of cluster.running()) cluster.clock.settle(member.write(put, "put"));
  expect(cluster.fatal()).toEqual([]);
});

test("once the level is raised, a first-release member receives no entries and the others continue", () => {
  const cluster = new Cluster(3, 1, released).start();
  for (const node of cluster.nodes) restart(cluster, node, { newestLevel });
  // The member crashes before it stores the commit index of the new level. So the first release can open its data.
  cluster.until(() => levels(cluster).every((level) => level === newestLevel));
  const [gone, ...others] = cluster.nodes as [Node, Node, Node];
  cluster.crash(gone);
  gone.member = gone.world.open({ ...gone.options, ...released });
  for (const { member } of others) cluster.clock.settle(member!.write(put, "put"));
  cluster.clock.run(10_000);
  expect(cluster.nodes.map(({ member }) => member!.state.revision)).toEqual([1, 3, 3]);
  expect(cluster.fatal()).toEqual([]);
  restart(cluster, gone, { newestLevel });
  cluster.until(() => gone.member!.state.revision === 3);
});

test.each<[string, number, Partial<Join>[], boolean[]]>([
  ["a complete cluster", 2, [], [true, true]],
  ["a free place", 3, [], [false, true]],
  ["a repair between the old id and the new one", 3, [{ isAdded: false }], [false, false]],
])(
  "whether a managed cluster raises the level at once, and an hour later: %s",
  (_, size, joins, expected) => {
    let [nowMs, isRaised] = [0, false];
    const configuration = { voters: [1n, 2n], learners: [] };
    const level = new FeatureLevel({
      self: 1n,
      raft: { briefStatus: () => ({ role: "leader", term: 1, configuration }) as never },
      peers: { newestLevel: () => newestLevel },
      newest: newestLevel,
      state: { featureLevel: newestLevel - 1, appliedTerm: 1, cluster: {} as never },
      clock: { monotonicMs: () => nowMs },
      managedRecord: () => ({ size, joins: joins as Join[] }),
      report() {},
      reached() {},
      propose: async () => void (isRaised = true),
    });
    const raises = [0, freePlaceMs].map((atMs) => {
      nowMs = atMs;
      level.check();
      return isRaised;
    });
    expect(raises).toEqual(expected);
  },
);
