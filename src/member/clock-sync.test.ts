import { expect, spyOn, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { Cluster } from "../../test/sim/cluster";
import { thisMember } from "../api/caller";
import { refuse } from "../base/errors";
import { newestLevel } from "../base/feature-level";
import { CommandSchema } from "../proto/gen/keelson/command_pb";
import { storedClockJumps, uncertainRevisions } from "../state/history/clock-jumps";
import { bytes, type Operation } from "../state/test-support";
import type { Member } from "./member";

const minuteMs = 60_000;
const dayMs = 86_400_000;
const put: Operation = { case: "put", value: { key: bytes("a") } };
const once = { caller: thisMember, idempotency: { key: bytes("once"), requestHash: new Uint8Array(32) } };

function started(size: number, skewsMs: readonly number[] = []) {
  const cluster = new Cluster(size, 1, { heartbeatIntervalMs: 500, electionTimeoutMs: 2_500 });
  for (const [at, skewMs] of skewsMs.entries()) cluster.nodes[at]!.world.wallSkewMs = skewMs;
  cluster.start();
  const { clock } = cluster;
  cluster.until(() => cluster.running().every(({ state }) => state.featureLevel === newestLevel));
  const write = (operation: Operation, author?: typeof once, by = cluster.leader()) =>
    clock.settle(by.write(create(CommandSchema, { operation }).operation, undefined, author)).revision;
  return {
    cluster,
    clock,
    write,
    setSkew: (member: Member, skewMs: number) => void (cluster.node(member.id).world.wallSkewMs = skewMs),
    /** Creates a moment for a week, a rollback in ten minutes, and a stored idempotent result. */
    protect() {
      write({
        case: "nameMoment",
        value: { name: "m", untilMs: BigInt(Math.round(clock.wallMs()) + 7 * dayMs) },
      });
      write({ case: "putWithRollback", value: { put: { key: bytes("k") }, seconds: 600 } });
      const revision = write(put, once);
      clock.run(1_500);
      return revision;
    },
    pending() {
      const { state } = cluster.leader();
      return [state.moments.list().length, state.rollbacks.list().length];
    },
    revisionAt(timeMs: number) {
      const { state } = cluster.leader();
      const found = state.times.revisionAt(timeMs) ?? 1;
      return uncertainRevisions(storedClockJumps(state.namedRecords), timeMs, found, state.revision) ?? found;
    },
  };
}

test.each([
  [1, 30_000],
  [1, 8 * dayMs],
  [1, -8 * dayMs],
  [3, 8 * dayMs],
  [3, -30_000],
])("%d members: a brief clock jump of %d ms causes no data loss or wrong timestamps", (size, skewMs) => {
  const { cluster, clock, write, setSkew, protect, pending, revisionAt } = started(size);
  const first = protect();
  const history = new Map<number, number>();
  for (const stepSkewMs of [skewMs, skewMs, 0, 0]) {
    setSkew(cluster.leader(), stepSkewMs);
    const revision = write(put);
    clock.run(1_500);
    history.set(clock.wallMs() - 100, revision);
    expect(write(put, once)).toBe(first);
  }
  expect(pending()).toEqual([1, 1]);
  expect([...history.keys()].map(revisionAt)).toEqual([...history.values()]);
  expect(storedClockJumps(cluster.leader().state.namedRecords)).toEqual([]);
});

test("a member that starts with a wrong clock uses the cluster's time as leader", () => {
  const { cluster, clock, write, protect, pending } = started(3, [0, 0, 8 * dayMs]);
  const first = protect();
  const wrong = cluster.running()[2]!;
  if (!wrong.view.isLeader) clock.settle(cluster.leader().priority.moveForOperator(wrong.id));
  expect(write(put, once, wrong)).toBe(first);
  clock.run(2 * minuteMs);
  write(put);
  expect(pending()).toEqual([1, 1]);
  expect(Math.abs(wrong.state.timeMs - clock.wallMs())).toBeLessThan(1_000);
});

test("a new leader whose voters do not answer records its times as uncertain", () => {
  const { cluster, clock, write } = started(3);
  const [next] = cluster.followers();
  spyOn(next!.calls, "call").mockImplementation(() => Promise.reject(refuse("timeout")));
  clock.settle(cluster.leader().priority.moveForOperator(next!.id));
  write(put);
  cluster.until(() => next!.isLogTimeChecked, 1_000);
  expect(storedClockJumps(next!.state.namedRecords)).toHaveLength(1);
});

test("a write through a follower whose clock is slightly ahead gets the leader's time", () => {
  const { cluster, clock, write, setSkew } = started(3);
  const [follower] = cluster.followers();
  setSkew(follower!, 900);
  write(put, undefined, follower);
  expect(cluster.leader().state.timeMs).toBeLessThanOrEqual(clock.wallMs());
});

test("a lasting change of most clocks is adopted, and ambiguous times are rejected", () => {
  const { cluster, clock, write, setSkew, protect, pending, revisionAt } = started(3);
  const before = protect();
  for (const member of cluster.running()) setSkew(member, 8 * dayMs);
  clock.run(5_000);
  const during = write(put);
  const duringMs = clock.wallMs() + 8 * dayMs;
  expect(revisionAt(duringMs)).toEqual({ from: before, until: during });
  clock.run(70_000);
  const after = write(put);
  expect(revisionAt(duringMs)).toEqual({ from: before, until: during });
  expect(revisionAt(clock.wallMs() + 8 * dayMs)).toBe(after);
  expect(pending()).toEqual([1, 1]);
});

test("a single member that starts with its clock ahead refuses lookups until the correction is accepted", () => {
  const { cluster, clock, write, setSkew, revisionAt } = started(1, [30_000]);
  write(put);
  setSkew(cluster.leader(), 0);
  clock.run(1_500);
  const revision = write(put);
  expect(revisionAt(clock.wallMs())).toEqual({ from: 1, until: revision });
  clock.run(11 * minuteMs);
  const later = write(put);
  expect(revisionAt(clock.wallMs())).toBe(later);
  expect(Math.abs(cluster.leader().state.timeMs - clock.wallMs())).toBeLessThan(1_000);
});

test("a single member that restarts with its clock ahead keeps its moments, and rolls back late", () => {
  const { cluster, clock, setSkew, protect, pending } = started(1);
  protect();
  const node = cluster.node(cluster.leader().id);
  setSkew(cluster.leader(), 8 * dayMs);
  cluster.crash(node);
  cluster.open(node);
  clock.run(minuteMs);
  expect(pending()).toEqual([1, 1]);
  setSkew(cluster.leader(), 0);
  clock.run(70 * minuteMs);
  expect(pending()).toEqual([1, 0]);
  expect(Math.abs(cluster.leader().logTimeMs() - clock.wallMs())).toBeLessThan(1_000);
});

test("a period stays uncertain if log time and the majority's clocks converge gradually", () => {
  const { cluster, clock, write, setSkew, revisionAt } = started(3);
  let duringMs = 0;
  for (const skewMs of [3_000, 2_300, 1_600, 900]) {
    for (const member of cluster.running()) setSkew(member, skewMs);
    write(put);
    duringMs ||= clock.wallMs() + 3_000;
    clock.run(6_000);
  }
  expect(storedClockJumps(cluster.leader().state.namedRecords)).toMatchObject([{ end: expect.anything() }]);
  expect(revisionAt(duringMs)).toBeTypeOf("object");
});
