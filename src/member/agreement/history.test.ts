import { describe, expect, test } from "bun:test";
import { Cluster } from "../../../test/sim/cluster";
import { everything, installed, lines, outrun, put, shortLog } from "../../../test/sim/lagging";
import { AlarmType } from "../../proto/gen/etcd/rpc_pb";
import type { Member, MemberOptions } from "../member";

const conditionOf = (member: Member) => member.conditions.list().find(({ name }) => name === "history")!;
const fencedIn = (cluster: Cluster) =>
  cluster.running().flatMap(({ id, fence }) => (fence.reason === undefined ? [] : [id]));

function clusterOf(size: number, options: Partial<MemberOptions> = {}): Cluster {
  const cluster = new Cluster(size, 1, options).start();
  cluster.clock.settle(cluster.leader().write(put("k")));
  cluster.clock.run(2_000);
  return cluster;
}

/** From now on, the member stores another value than the one in a put. */
function plantBug({ state: { store } }: Member, value = "wrong"): void {
  const original = store.put.bind(store);
  store.put = (key, keyBytes, _value, lease) => original(key, keyBytes, Buffer.from(value), lease);
}

test("members verify their histories without additional messages", () => {
  const cluster = clusterOf(5);
  const methods = new Set<string>();
  cluster.network.filter = (message) => message.kind !== "call" || methods.add(message.method).size > 0;
  cluster.clock.settle(cluster.leader().write(put("k")));
  cluster.clock.run(20_000);
  for (const member of cluster.running()) {
    expect(conditionOf(member).state).toBe("verified");
    expect(conditionOf(member).ageMs).toBeLessThan(1_000);
  }
  expect(methods.has("compare-history")).toBe(false);
});

test("evidence expires, and missing evidence is no difference", () => {
  const cluster = clusterOf(3);
  cluster.network.part(...cluster.running().map(({ id }) => [id]));
  cluster.clock.run(20_000);
  for (const member of cluster.running())
    expect(conditionOf(member)).toMatchObject({ state: "not-checked", overdue: true });
  cluster.network.heal();
  cluster.until(() => cluster.running().every((member) => conditionOf(member).state === "verified"));
});

test("a founder without a quorum has no digest to compare yet", () => {
  const cluster = new Cluster(3, 1);
  const member = cluster.open(cluster.nodes[0]!);
  cluster.clock.run(20_000);
  expect(member.state.digest).toBeUndefined();
  expect(conditionOf(member)).toEqual({
    name: "history",
    state: "not-checked",
    text: expect.stringContaining("caught up with a leader"),
  });
});

test("a restarted member holds requests back until its history matches a quorum's", () => {
  const cluster = clusterOf(3);
  const node = cluster.node(cluster.followers()[0]!.id);
  cluster.crash(node);
  cluster.network.filter = (message) => delete message.history;
  const member = cluster.open(node);
  cluster.clock.run(1_000);
  let answered = 0;
  for (const request of [member.linearizable(), member.write(put("k"))]) void request.then(() => answered++);
  cluster.clock.run(2_000);
  expect([member.view.leader, answered]).toEqual([cluster.leader().id, 0]);
  cluster.network.filter = undefined;
  cluster.until(() => answered === 2, 1_000);
});

describe("a difference in applying an entry", () => {
  test.each([
    ["follower", 3],
    ["leader", 3],
    ["follower", 5],
    ["leader", 5],
  ])("fences a %s of %d within five seconds, and the others continue", (role, size) => {
    const cluster = clusterOf(size);
    const [other, follower] = cluster.followers();
    const wrong = role === "leader" ? cluster.leader() : follower!;
    plantBug(wrong);
    cluster.clock.settle(other!.write(put("k")));
    cluster.until(() => conditionOf(wrong).text.startsWith("Fenced"), 5_000);
    expect(() => cluster.clock.settle(wrong.linearizable())).toThrow("fenced");
    const { lastIndex } = wrong.raft.briefStatus();
    cluster.clock.settle(other!.write(put("later")));
    cluster.clock.run(10_000);
    expect(fencedIn(cluster)).toEqual([wrong.id]);
    expect(wrong.raft.briefStatus()).toMatchObject({ lastIndex, leader: 0n });
    expect([conditionOf(other!).state, other!.alarms()]).toEqual(["verified", []]);
  });

  test("the fence survives a restart, withholds the vote, and ends with a forced recovery", () => {
    const cluster = clusterOf(3);
    const [leader, node] = [cluster.leader(), cluster.node(cluster.followers()[0]!.id)];
    plantBug(node.member!);
    cluster.clock.settle(leader.write(put("k")));
    cluster.clock.run(5_000);
    cluster.crash(cluster.node(leader.id));
    cluster.clock.settle(node.member!.stop());
    expect(cluster.open(node).fence.reason).toContain("another outcome");
    cluster.clock.run(10_000);
    expect(cluster.running().map(({ view }) => view.leader)).toEqual([0n, 0n]);
    cluster.clock.settle(node.member!.stop());
    const forced = node.world.start({ ...node.options, forceNewCluster: true });
    expect([forced.fence.reason, forced.state.fence]).toEqual([undefined, undefined]);
  });

  test("while the deciding member is down, nobody is fenced and nothing is answered", () => {
    const cluster = clusterOf(3);
    const [leader, [wrong, third]] = [cluster.leader(), cluster.followers()];
    const down = cluster.node(third!.id);
    cluster.crash(down);
    plantBug(wrong!);
    cluster.clock.settle(leader.write(put("k")));
    cluster.clock.run(5_000);
    expect(conditionOf(leader)).toMatchObject({
      state: "failed",
      text: expect.stringContaining("no majority"),
    });
    for (const member of cluster.running())
      expect(() => cluster.clock.settle(member.linearizable())).toThrow("timed out");
    expect([fencedIn(cluster), leader.alarms()]).toEqual([[], []]);
    cluster.open(down);
    cluster.clock.run(5_000);
    expect(fencedIn(cluster)).toEqual([wrong!.id]);
    cluster.clock.settle(leader.write(put("k")));
  });

  test.each([2, 3])("raises CORRUPT if no majority of %d agrees", (size) => {
    const cluster = clusterOf(size);
    for (const member of cluster.followers()) plantBug(member, member.options.name);
    cluster.clock.settle(cluster.leader().write(put("k")));
    cluster.clock.run(5_000);
    expect(fencedIn(cluster)).toEqual([]);
    expect(cluster.leader().alarms()).toMatchObject([{ memberID: 0n, alarm: AlarmType.CORRUPT }]);
    expect(() => cluster.clock.settle(cluster.leader().write(put("k")))).toThrow("corrupt");
  });
});

describe("a member whose peers were rolled back keeps its writes", () => {
  function forked() {
    const cluster = clusterOf(3, shortLog);
    const [newest, ...older] = cluster.nodes;
    const copies = older.map(({ world }) => world.copy());
    for (let i = 0; i < 20; i++) cluster.clock.settle(cluster.leader().write(put(`only here ${i}`)));
    cluster.clock.run(1_000);
    const keys = newest!.member!.state.keys.range(everything);
    cluster.clock.settle(newest!.member!.stop());
    for (const [at, node] of older.entries()) {
      cluster.crash(node);
      node.world = copies[at]!;
    }
    newest!.member = undefined;
    cluster.clock.settle(Promise.all(older.map((node) => cluster.open(node).ready())));
    return { cluster, newest: newest!, older, keys };
  }

  test.each(["behind", "far ahead"])("if they are %s", (where) => {
    const { cluster, newest, older, keys } = forked();
    if (where === "far ahead") {
      outrun(cluster, cluster.leader());
      // After a restart, only the stored anchors reach back to the fork.
      for (const node of older) cluster.crash(node);
      cluster.clock.settle(Promise.all(older.map((node) => cluster.open(node).ready())));
    }
    const member = cluster.open(newest);
    expect(() => cluster.clock.settle(member.linearizable())).toThrow();
    expect(fencedIn(cluster)).toEqual([member.id]);
    expect(member.fence.reason).toContain("rolled back");
    expect(member.state.keys.range(everything)).toEqual(keys);
  });

  test("if their snapshot arrives before the fork is noticed", () => {
    const { cluster, newest, keys } = forked();
    outrun(cluster, cluster.leader());
    cluster.network.filter = (message) => delete message.history;
    const member = cluster.open(newest);
    cluster.until(() =>
      newest.world.logged.some(({ fields }) => /another history/.test(String(fields["error"]))),
    );
    expect([lines(newest, installed), member.state.keys.range(everything)]).toEqual([0, keys]);
  });
});

test("a member that kept running answers nothing through a leader that was rolled back", () => {
  const cluster = clusterOf(3);
  const { clock, network } = cluster;
  const kept = cluster.followers()[0]!;
  const older = cluster.nodes.filter(({ member }) => member !== kept);
  const copies = older.map(({ world }) => world.copy());
  for (let i = 0; i < 20; i++) clock.settle(kept.write(put(`only here ${i}`)));
  for (const [at, node] of older.entries()) {
    cluster.crash(node);
    node.world = copies[at]!;
  }
  network.filter = ({ from, to }) => from !== kept.id && to !== kept.id;
  clock.settle(Promise.all(older.map((node) => cluster.open(node).ready())));
  // Hide the leader's digests and entries, so that the follower cannot detect the fork itself.
  network.filter = (message) =>
    message.to !== kept.id || (message.kind !== "append" && delete message.history);
  const leader = cluster.leader();
  const { revision } = leader.state;
  cluster.until(() => kept.view.leader === leader.id);
  expect(() => clock.settle(kept.linearizable())).toThrow("timed out");
  expect(() => clock.settle(kept.write(put("k")))).toThrow("timed out");
  expect(leader.state.revision).toBe(revision);
});

test("a new leader takes the proposal of a follower that is ahead once it has caught up", () => {
  const cluster = clusterOf(3);
  const { clock, network } = cluster;
  const node = cluster.node(cluster.leader().id);
  cluster.crash(node);
  cluster.leader();
  const follower = cluster.followers()[0]!;
  let mark: { index: number } | undefined;
  network.filter = (message) => {
    if (message.from !== follower.id) return true;
    if (message.kind !== "propose") return delete message.history;
    message.history = structuredClone(message.history!);
    mark = message.history.mark;
    mark.index += 1_000;
    return true;
  };
  const leader = cluster.open(node);
  clock.settle(leader.ready());
  clock.settle(cluster.leader().priority.moveForOperator(leader.id));
  cluster.until(() => follower.view.leader === leader.id);
  const { revision } = leader.state;
  const written = follower.write(put("held"));
  clock.run(500);
  expect(leader.state.revision).toBe(revision);
  mark!.index -= 1_000;
  clock.settle(Promise.all([leader.write(put("k")), written]));
  expect(leader.state.revision).toBe(revision + 2);
});
