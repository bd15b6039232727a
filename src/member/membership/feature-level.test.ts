import { create } from "@bufbuild/protobuf";
import { expect, test } from "bun:test";
import { Cluster, type Node, peerUrl } from "../../../test/sim/cluster";
import { World } from "../../../test/sim/world";
import { commonLevel, firstLevel, floorLevel, newestLevel, recordsLevel } from "../../base/feature-level";
import { PutRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import type { Join } from "../../state/managed-record";
import type { Member } from "../member";
import { FeatureLevel, freePlaceMs } from "./feature-level";

const released = { newestLevel: floorLevel };
const put = {
  case: "put",
  value: create(PutRequestSchema, { key: Buffer.from("k"), value: Buffer.from("v") }),
} as const;

/** Restarts a member, either with the previous release or with this one. */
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

/** Starts only these members, and returns their levels at the moment when each is ready. */
function levelsWhenReady(cluster: Cluster, starts: readonly (readonly [Node, object])[]): number[] {
  const members = starts.map(
    ([node, options]) => (node.member = node.world.open({ ...node.options, ...options })),
  );
  return cluster.clock.settle(
    Promise.all(members.map((member) => member.ready().then(() => member.state.featureLevel))),
  );
}

test.each([1, 2, 3, 4, 5])(
  "two of three founders have the newest level when they are ready (seed %d)",
  (seed) => {
    const cluster = new Cluster(3, seed);
    const starts = cluster.nodes.slice(0, 2).map((node) => [node, {}] as const);
    expect(levelsWhenReady(cluster, starts)).toEqual([newestLevel, newestLevel]);
  },
);

test.each([1, 2, 3, 4, 5])(
  "a founder of the previous release keeps the level at the floor (seed %d)",
  (seed) => {
    const cluster = new Cluster(3, seed);
    const [first, second] = cluster.nodes as [Node, Node];
    const starts = [[first, released] as const, [second, {}] as const];
    expect(levelsWhenReady(cluster, starts)).toEqual([floorLevel, floorLevel]);
    cluster.clock.run(5_000);
    expect([levels(cluster), cluster.fatal()]).toEqual([[floorLevel, floorLevel], []]);
  },
);

test("a quorum raises the level of an old cluster, and a forgotten member catches up after its upgrade", () => {
  const oldest = { newestLevel: recordsLevel };
  const cluster = new Cluster(3, 1, oldest).start();
  cluster.clock.settle(cluster.leader().write(put, "put"));
  cluster.clock.run(1_000);
  const [forgotten, ...others] = cluster.nodes as [Node, Node, Node];
  for (const node of others) cluster.crash(node);
  const starts = others.map((node) => [node, { newestLevel }] as const);
  expect(levelsWhenReady(cluster, starts)).toEqual([floorLevel, floorLevel]);
  cluster.clock.settle(others[0].member!.write(put, "put"));
  cluster.clock.run(10_000);
  expect(cluster.nodes.map(({ member }) => member!.state.revision)).toEqual([2, 3, 3]);
  expect(levels(cluster)).toEqual([recordsLevel, floorLevel, floorLevel]);
  restart(cluster, forgotten, { newestLevel });
  expect([forgotten.member!.state.revision, cluster.fatal()]).toEqual([3, []]);
  cluster.until(() => levels(cluster).every((level) => level === newestLevel));
});

test.each([
  ["a release below the floor", { oldest: 1, newest: 8 }, 1, undefined],
  ["a hold below the floor", { oldest: 8, newest: 8, supported: 9 }, 8, undefined],
  ["such a hold that came too late", { oldest: 8, newest: 8, supported: 9 }, 9, 9],
  ["the previous release in a new cluster", { oldest: 1, newest: 9 }, 1, 9],
  ["the previous release after the raise", { oldest: 9, newest: 9 }, 10, undefined],
  ["a hold at the floor", { oldest: 9, newest: 9, supported: 10 }, 10, 10],
])("the common level with a peer: %s", (_, peer, level, expected) => {
  expect(commonLevel(peer, { oldest: level, newest: 10 })).toBe(expected);
});

function featureLevelOf(parts: object, proposed: number[]): FeatureLevel {
  return new FeatureLevel({
    self: 1n,
    newest: newestLevel,
    state: { featureLevel: firstLevel, cluster: { members: () => [] }, appliedTerm: 1 },
    clock: { monotonicMs: () => 0 },
    managedRecord: () => ({ size: 5, joins: [] }),
    report() {},
    reached() {},
    propose: async ({ value }: { value: { featureLevel: number } }) => void proposed.push(value.featureLevel),
    ...parts,
  } as never);
}

test.each([
  ["the leader with a quorum", 1n, [10], [10]],
  ["the leader with a member of the previous release", 1n, [10, 9], [9]],
  ["a leader that has lost its quorum", 1n, [], []],
  ["a follower of the previous release's leader", 2n, [9], [9]],
  ["a follower of this release's leader", 2n, [10], []],
])("what is proposed below the floor by %s", (_, leader, connected, expected) => {
  const configuration = { voters: [1n, 2n, 3n], learners: [4n] };
  const status = { role: leader === 1n ? "leader" : "follower", leader, term: 1, configuration };
  const peers = { newestLevel: (id: bigint) => connected[Number(id) - 2] };
  const proposed: number[] = [];
  featureLevelOf({ raft: { briefStatus: () => status }, peers }, proposed).check();
  expect(proposed).toEqual(expected);
});

test.each([
  ["has never started", [], [], [newestLevel]],
  ["has started before", ["http://m3:2379"], [], []],
  ["is joining in managed mode", [], [{ isAdded: true }], []],
])("what is proposed at the floor without a member that %s", (_, clientURLs, joins, expected) => {
  const status = { role: "leader", term: 1, configuration: { voters: [1n, 2n, 3n], learners: [] } };
  const cluster = { members: () => [{ ID: 3n, clientURLs }] };
  const parts = {
    raft: { briefStatus: () => status },
    peers: { newestLevel: (id: bigint) => (id === 2n ? newestLevel : undefined) },
    state: { featureLevel: floorLevel, appliedTerm: 1, cluster },
    managedRecord: () => ({ size: 3, joins }),
  };
  const proposed: number[] = [];
  featureLevelOf(parts, proposed).check();
  expect(proposed).toEqual(expected);
});

test("a leader that replays its log proposes no raise until it knows the members that were added later in it", () => {
  const cluster = new Cluster(1, 1, released).start();
  const [only] = cluster.nodes as [Node];
  // Wait for a checkpoint, so that after the crash the database lacks only the learner added below.
  cluster.clock.run(65_000);
  cluster.clock.settle(only.member!.membership.add({ peerUrls: [peerUrl("m2")], isLearner: true }));
  const { lastIndex } = only.member!.raft.briefStatus();
  cluster.crash(only);
  const release = only.world.holdApply();
  const member = (only.member = only.world.open({ ...only.options, newestLevel }));
  cluster.clock.run(2_000);
  expect([member.view.isLeader, member.state.cluster.members().length]).toEqual([true, 1]);
  // The only new entry is the one with which the term begins.
  expect(member.raft.briefStatus().lastIndex).toBe(lastIndex + 1);
  release();
  cluster.clock.run(5_000);
  expect(member.state.cluster.members()).toHaveLength(2);
  expect(levels(cluster)).toEqual([newestLevel]);
});

test("while a member runs the previous release, all members write its formats and can downgrade", () => {
  const cluster = new Cluster(3, 1, released).start();
  const [first, second, third] = cluster.nodes as [Node, Node, Node];
  const isAtFirst = (): void => {
    cluster.leader();
    cluster.clock.run(5_000);
    for (const member of cluster.running()) cluster.clock.settle(member.write(put, "put"));
    expect(levels(cluster)).toEqual([floorLevel, floorLevel, floorLevel]);
    // A member of the previous release would have stopped at an entry that it does not know.
    expect(cluster.fatal()).toEqual([]);
  };
  restart(cluster, first, { newestLevel });
  isAtFirst();
  restart(cluster, second, { newestLevel });
  isAtFirst();
  restart(cluster, first, released);
  isAtFirst();
  restart(cluster, first, { newestLevel });
  // The last member is stopped. It might come back with the previous release.
  cluster.crash(third);
  cluster.leader();
  cluster.clock.run(5_000);
  expect(levels(cluster)).toEqual([floorLevel, floorLevel]);
  third.member = third.world.open({ ...third.options, newestLevel });
  cluster.until(
    () => levels(cluster).every((level) => level === newestLevel) && cluster.running().length === 3,
  );
  for (const member of cluster.running()) cluster.clock.settle(member.write(put, "put"));
  expect(cluster.fatal()).toEqual([]);
});

test("once the level is raised, a member of the previous release receives no entries and the others continue", () => {
  const cluster = new Cluster(3, 1, released).start();
  for (const node of cluster.nodes) restart(cluster, node, { newestLevel });
  // The member crashes before it stores the commit index of the new level. So the previous release can open its data.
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
    let nowMs = 0;
    const configuration = { voters: [1n, 2n], learners: [] };
    const proposed: number[] = [];
    const parts = {
      raft: { briefStatus: () => ({ role: "leader", term: 1, configuration }) },
      peers: { newestLevel: () => newestLevel },
      state: { featureLevel: floorLevel, appliedTerm: 1 },
      clock: { monotonicMs: () => nowMs },
      managedRecord: () => ({ size, joins }),
    };
    const level = featureLevelOf(parts, proposed);
    const raises = [0, freePlaceMs].map((atMs) => {
      nowMs = atMs;
      level.check();
      return proposed.length > 0;
    });
    expect(raises).toEqual(expected);
  },
);
