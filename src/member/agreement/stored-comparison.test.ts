import { expect, spyOn, test } from "bun:test";
import { Cluster } from "../../../test/sim/cluster";
import { put } from "../../../test/sim/lagging";
import { alterState, writesBeforeAltering } from "../../../test/tools/alter-state";
import { AlarmType } from "../../proto/gen/etcd/rpc_pb";
import { replicatedParts } from "../../state/database/stored-tables";
import type { Member, MemberOptions } from "../member";
import { verdictsOf } from "./stored-comparison";

const often = { bounds: { startReserveBytes: 4_096, comparison: { intervalMs: 2_000, overdueMs: 20_000 } } };
const conditionOf = (member: Member) => member.conditions.list().find(({ name }) => name === "stored-state")!;
const statesOf = (cluster: Cluster) => cluster.running().map((member) => conditionOf(member).state);
const fencedIn = (cluster: Cluster) =>
  cluster
    .running()
    .filter(({ fence }) => fence.reason !== undefined)
    .map(({ id }) => id);
const alarmsOf = ({ state }: Member) =>
  state.cluster.alarms().map(({ memberID, alarm }) => [memberID, alarm]);
const untilAll = (cluster: Cluster, state: string) =>
  cluster.until(() => statesOf(cluster).every((one) => one === state));

function started(size: number, options: Partial<MemberOptions> = {}, writes = 3) {
  const cluster = new Cluster(size, 1, options).start();
  const leader = cluster.leader();
  cluster.clock.settle(leader.ready());
  cluster.clock.settle(Promise.all(Array.from({ length: writes }, (_, at) => leader.write(put(`k${at}`)))));
  cluster.clock.run(200);
  return { cluster, leader, followers: cluster.followers() };
}

test.each(replicatedParts())("a member whose copy of %s was altered is fenced", (part) => {
  const { cluster, leader, followers } = started(3, {}, writesBeforeAltering(part));
  const [wrong, right] = followers as [Member, Member];
  alterState(wrong.state, part);
  cluster.until(() => wrong.fence.reason, 10_000);
  expect([leader, right, wrong].map((member) => conditionOf(member).state)).toEqual([
    "verified",
    "verified",
    "failed",
  ]);
  expect(conditionOf(wrong).text).toEndWith(`in: ${part}.`);
  expect([fencedIn(cluster), alarmsOf(leader), cluster.fatal()]).toEqual([[wrong.id], [], []]);
});

test("a periodic comparison fences a leader that differs", () => {
  const { cluster, leader } = started(3, often);
  untilAll(cluster, "verified");
  alterState(leader.state, "leases");
  cluster.until(() => leader.fence.reason);
  expect(fencedIn(cluster)).toEqual([leader.id]);
});

test("with --corrupt-check-time, differing keys also raise the alarm", () => {
  const { cluster, leader, followers } = started(3, { corruptCheckIntervalMs: 3_600_000 });
  alterState(followers[0]!.state, "revisions");
  cluster.until(() => followers[0]!.fence.reason);
  expect(alarmsOf(leader)).toEqual([[followers[0]!.id, AlarmType.CORRUPT]]);
});

test("comparisons add nothing to the log, and complete under constant writes", () => {
  const { cluster, leader } = started(3, often);
  untilAll(cluster, "verified");
  // The entries of the start are followed by one record of receipts.
  cluster.until(() => leader.receipts.of(leader.id));
  const { appliedIndex } = leader.state;
  cluster.clock.run(8_000);
  expect(leader.state.appliedIndex).toBe(appliedIndex);
  const endMs = cluster.clock.monotonicMs() + 4_500;
  while (cluster.clock.monotonicMs() < endMs) {
    void leader.write(put("k"));
    cluster.clock.run(7);
  }
  for (const member of cluster.running()) expect(conditionOf(member).ageMs).toBeLessThan(3_500);
});

test("without a majority, the CORRUPT alarm is raised and nobody is fenced", () => {
  const { cluster, leader, followers } = started(3);
  alterState(followers[0]!.state, "leases");
  alterState(followers[1]!.state, "auth user");
  untilAll(cluster, "failed");
  expect([fencedIn(cluster), alarmsOf(leader)]).toEqual([[], [[0n, AlarmType.CORRUPT]]]);
});

test("while the deciding voter is down, a difference is only reported", () => {
  const { cluster, leader, followers } = started(3);
  const node = cluster.node(followers[1]!.id);
  cluster.crash(node);
  alterState(followers[0]!.state, "leases");
  untilAll(cluster, "failed");
  expect([fencedIn(cluster), alarmsOf(leader)]).toEqual([[], []]);
  cluster.open(node);
  cluster.until(() => followers[0]!.fence.reason);
  expect(conditionOf(leader).state).toBe("verified");
});

test("a mismatch that does not repeat has no effect", () => {
  const { cluster, leader } = started(3);
  const scan = leader.state.keys.scanStored();
  scan.next = () => Object.fromEntries(replicatedParts().map((part) => [part, "wrong"]));
  const scans = spyOn(leader.state.keys, "scanStored").mockReturnValueOnce(scan);
  untilAll(cluster, "verified");
  expect([scans.mock.calls.length, fencedIn(cluster)]).toEqual([2, []]);
});

test("a member that cannot hash its state becomes overdue, but is not fenced", () => {
  const { cluster, leader, followers } = started(3, often);
  followers[0]!.state.keys.scanStored = () => {
    throw new Error("unreadable");
  };
  cluster.clock.run(21_000);
  expect(conditionOf(followers[0]!)).toMatchObject({ state: "not-checked", overdue: true });
  expect([conditionOf(leader).state, fencedIn(cluster)]).toEqual(["verified", []]);
});

test.each([
  [1, "no other voter"],
  [3, "caught up with a leader"],
])("the only running member of %d is not compared", (size, text) => {
  const cluster = new Cluster(size, 1);
  const member = cluster.open(cluster.nodes[0]!);
  cluster.clock.run(10_000);
  expect(conditionOf(member)).toEqual({
    name: "stored-state",
    state: "not-checked",
    text: expect.stringContaining(text),
  });
});

test("learners get a verdict, but do not count towards a majority", () => {
  const outcomes = (...hashes: [bigint, string][]) =>
    [...verdictsOf(new Map(hashes.map(([id, leases]) => [id, { leases }])), [1n, 2n, 3n]).values()].map(
      ({ outcome }) => outcome,
    );
  expect(outcomes([1n, "a"], [2n, "a"], [4n, "b"])).toEqual(["equal", "equal", "differs"]);
  expect(outcomes([1n, "a"], [4n, "b"], [5n, "b"])).toEqual([]);
});
