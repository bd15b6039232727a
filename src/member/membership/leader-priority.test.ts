import { expect, test } from "bun:test";
import { Cluster } from "../../../test/sim/cluster";
import { DatabaseDamagedError } from "../../storage/jobs/job-thread";
import type { Member, MemberOptions } from "../member";
import { Candidacy } from "./candidacy";

const stableMs = 2_000;

/** Starts a cluster whose first leader is m1. */
function started(priorities: readonly number[], more: Partial<MemberOptions> = {}) {
  const cluster = new Cluster(priorities.length, 1, { priorityStableMs: stableMs, ...more });
  cluster.nodes.forEach(({ options }, at) => Object.assign(options, { leaderPriority: priorities[at] }));
  Object.assign(cluster.nodes[0]!.options, { electionTimeoutMs: 500 });
  cluster.start();
  const member = (number: number): Member => cluster.nodes[number - 1]!.member!;
  expect(cluster.leader()).toBe(member(1));
  /** How long it takes until this member leads. */
  const msUntilLeader = (number: number): number => {
    const startMs = cluster.clock.monotonicMs();
    while (!member(number).view.isLeader && cluster.clock.monotonicMs() - startMs < 300_000)
      cluster.clock.run(100);
    return cluster.clock.monotonicMs() - startMs;
  };
  const transfers = () => cluster.running().reduce((sum, { priority }) => sum + priority.transfers, 0);
  return { cluster, member, msUntilLeader, transfers };
}

test("leadership moves once, to the highest priority, after that member has been stable", () => {
  const { cluster, member, msUntilLeader, transfers } = started([0, 5, 10]);
  const reasons: string[] = [];
  member(1).priority.onTransfer(({ name, reason }) => reasons.push(`${name}: ${reason}`));
  expect(msUntilLeader(3)).toBeWithin(stableMs, stableMs + 3_000);
  cluster.clock.run(20_000);
  expect([member(3).view.isLeader, transfers()]).toEqual([true, 1]);
  expect(reasons).toEqual(["m3: its leader priority is 10, while m1 has 0"]);
});

test.each([
  [0, 0],
  [7, 6],
])(
  "with all priorities at %d nothing moves, and at most %d offers are sent in 25 s",
  (priority, offersMax) => {
    const { cluster, member } = started([priority, priority, priority]);
    let offers = 0;
    cluster.network.filter = (message) => {
      if (message.kind === "call" && message.method === "leader-offer") offers++;
      return true;
    };
    const { term } = member(1).view;
    cluster.clock.run(25_000);
    expect([member(1).view.isLeader, member(1).view.term]).toEqual([true, term]);
    expect(offers).toBeLessThanOrEqual(offersMax);
  },
);

test.each([
  [[10, 0, 5], 3],
  [[10, 5, 0], 2],
])("a stopping leader prefers the highest priority of %p", (priorities, successor) => {
  const { cluster, member } = started(priorities);
  cluster.clock.run(2_000);
  cluster.clock.settle(member(1).stop());
  expect(member(successor).view.isLeader).toBe(true);
});

test("a member that keeps losing leadership waits longer each time", () => {
  const { cluster, msUntilLeader } = started([0, 0, 10]);
  const waitsMs: number[] = [];
  for (let crashes = 0; crashes < 5; crashes++) {
    waitsMs.push(msUntilLeader(3));
    cluster.clock.run(2_000);
    cluster.crash(cluster.nodes[2]!);
    cluster.leader();
    cluster.clock.run(1_000);
    cluster.open(cluster.nodes[2]!);
  }
  [1, 1, 2, 4, 8].forEach((factor, at) =>
    expect(waitsMs[at]).toBeWithin(factor * stableMs, factor * stableMs + 5_000),
  );
});

test("a damaged member gives up leadership and does not get it back", () => {
  const { cluster, member, transfers } = started([10, 0, 5]);
  cluster.clock.run(2_000);
  member(1).health.damage.note(new DatabaseDamagedError("a page is damaged"));
  cluster.clock.run(80_000);
  expect([member(3).view.isLeader, member(3).view.leaderChanges, transfers()]).toEqual([true, 2, 0]);
});

test("after stepping down, a member abstains until its disk has been healthy for a long time", () => {
  const candidacy = new Candidacy(1_000);
  const healthy = { isDiskHealthy: true, stepDowns: 1, commit: 5, applied: 5 };
  expect(candidacy.isFit({ ...healthy, stepDowns: 0 }, 0)).toBe(true);
  expect(candidacy.isFit(healthy, 100)).toBe(false);
  expect(candidacy.isFit({ ...healthy, isDiskHealthy: false }, 1_000)).toBe(false);
  expect(candidacy.isFit(healthy, 1_900)).toBe(false);
  expect(candidacy.isFit({ ...healthy, commit: 9 }, 2_000)).toBe(true);
  expect(candidacy.isFit({ ...healthy, commit: 9 }, 2_100)).toBe(false);
});

test("an operator's transfer to a member with priority 0 holds for a while", () => {
  const { cluster, member, msUntilLeader } = started([10, 0, 5]);
  cluster.clock.settle(member(1).priority.moveForOperator(member(2).id));
  expect(msUntilLeader(1)).toBeWithin(60 * stableMs, 66 * stableMs);
});

test("pausing managed mode suspends transfers", () => {
  const { cluster, member, msUntilLeader } = started([0, 0, 10], {
    managed: { size: 3 },
    priorityStableMs: 6_000,
  });
  cluster.until(() => member(1).managed.record !== undefined);
  cluster.clock.settle(member(1).managed.setPaused(true));
  cluster.clock.run(20_000);
  expect(member(1).view.isLeader).toBe(true);
  cluster.clock.settle(member(1).managed.setPaused(false));
  expect(msUntilLeader(3)).toBeLessThan(2_000);
});
