/**
 * Tests what clients are told by clusters of several members, case by case. `honesty.test.ts`
 * does the same with random faults.
 */
import { describe, expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { Cluster } from "../../test/sim/cluster";
import { refuse, type StoreError } from "../base/errors";
import { PutRequestSchema, RangeRequestSchema } from "../proto/gen/etcd/rpc_pb";
import type { Member } from "./member";
import { replayed } from "./membership/publication";

const encoder = new TextEncoder();

function put(key: string, value = "value", lease = 0n) {
  const request = create(PutRequestSchema, { key: encoder.encode(key), value: encoder.encode(value), lease });
  return { case: "put", value: request } as const;
}

function keys(member: Member): number {
  return member.state.keys.range(
    create(RangeRequestSchema, { key: new Uint8Array(1), rangeEnd: new Uint8Array(1) }),
  ).count;
}

/** Records the result of a request. */
function told(promise: Promise<unknown>): { what: string } {
  const outcome = { what: "waiting" };
  promise.then(
    () => {
      outcome.what = "done";
    },
    (error: unknown) => {
      const { message, definite } = error as StoreError;
      outcome.what = `${definite ? "never" : "unknown"}: ${message}`;
    },
  );
  return outcome;
}

const unknown = (name: Parameters<typeof refuse>[0]) => `unknown: ${refuse(name).message}`;
const never = (name: Parameters<typeof refuse>[0]) => `never: ${refuse(name).message}`;

/** Disconnects one member from all others. */
function isolate(cluster: Cluster, member: Member): void {
  const others = cluster.running().filter((other) => other !== member);
  cluster.network.part(
    [member.id],
    others.map(({ id }) => id),
  );
}

function sameKeys(cluster: Cluster, count: number): void {
  cluster.until(() => cluster.running().every((member) => keys(member) === count));
  expect(cluster.fatal()).toEqual([]);
}

test("three members elect one leader, and each serves writes and linearizable reads", () => {
  const cluster = new Cluster(3).start();
  cluster.leader();
  let written = 0;
  for (const member of cluster.running()) {
    const { revision } = cluster.clock.settle(member.write(put(`key-${written}`), "put"));
    written++;
    expect(revision).toBe(1 + written);
    for (const reader of cluster.running()) {
      cluster.clock.settle(reader.linearizable());
      expect(keys(reader)).toBe(written);
    }
  }
  expect(cluster.fatal()).toEqual([]);
});

describe("when the leader is lost", () => {
  test("writes received during an election wait for the next leader, on every member", () => {
    const cluster = new Cluster(3).start();
    const followers = cluster.followers();
    cluster.crash(cluster.node(cluster.leader().id));
    cluster.until(() => followers.every(({ view }) => view.leader === 0n));
    const outcomes = followers.map((member, i) => told(member.write(put(`k${i}`))));
    const reads = followers.map((member) => told(member.linearizable()));
    cluster.clock.run(4_000);
    expect([...outcomes, ...reads].map(({ what }) => what)).toEqual(["done", "done", "done", "done"]);
    sameKeys(cluster, 2);
  });

  test("forwarded writes lost with it are applied once by the next leader", () => {
    const cluster = new Cluster(3).start();
    const leader = cluster.leader();
    const followers = cluster.followers();
    // The leader receives the proposals, but its messages to the followers are lost.
    for (const follower of followers) cluster.network.cutOneWay(leader.id, follower.id);
    const outcomes = followers.map((member, i) => told(member.write(put(`k${i}`))));
    cluster.clock.run(20);
    expect(leader.raft.status().lastIndex).toBeGreaterThan(followers[0]!.raft.status().lastIndex);
    cluster.crash(cluster.node(leader.id));
    cluster.clock.run(4_000);
    expect(outcomes.map(({ what }) => what)).toEqual(["done", "done"]);
    sameKeys(cluster, 2);
  });

  test("forwarded writes that it replicated but never acknowledged are applied once", () => {
    const cluster = new Cluster(3).start();
    const leader = cluster.leader();
    const [asked, other] = cluster.followers();
    const release = cluster.node(leader.id).world.holdSyncs();
    const outcome = told(asked!.write(put("a")));
    cluster.until(() => other!.raft.status().lastIndex === leader.raft.status().lastIndex);
    cluster.crash(cluster.node(leader.id));
    release();
    cluster.clock.run(4_000);
    expect(outcome.what).toBe("done");
    sameKeys(cluster, 1);
  });

  test("its own writes are applied by the next leader if the partition heals in time", () => {
    const cluster = new Cluster(3).start();
    const old = cluster.leader();
    isolate(cluster, old);
    const outcomes = [0, 1, 2].map((i) => told(old.write(put(`old-${i}`))));
    const next = cluster.until(() =>
      cluster.running().find((member) => member !== old && member.view.isLeader),
    );
    const beside = told(next.write(put("new")));
    cluster.clock.run(1_000);
    expect([beside.what, ...outcomes.map(({ what }) => what)]).toEqual([
      "done",
      "waiting",
      "waiting",
      "waiting",
    ]);
    cluster.network.heal();
    cluster.clock.run(2_000);
    expect(outcomes.map(({ what }) => what)).toEqual(["done", "done", "done"]);
    sameKeys(cluster, 4);
  });

  test("[P18] after a long partition, proposed writes have an unknown outcome and unsent ones fail", () => {
    const cluster = new Cluster(3).start();
    const old = cluster.leader();
    isolate(cluster, old);
    const appended = told(old.write(put("appended")));
    cluster.until(() => !old.view.isLeader);
    cluster.until(() => old.view.leader === 0n);
    const queued = told(old.write(put("queued")));
    cluster.clock.run(old.requestTimeoutMs + 600);
    expect([appended.what, queued.what]).toEqual([unknown("timeout"), never("timeout")]);
    cluster.network.heal();
    cluster.leader();
    cluster.clock.run(2_000);
    sameKeys(cluster, 0);
  });

  test("a read that it cannot confirm is served by the next leader and sees all writes", () => {
    const cluster = new Cluster(3).start();
    const old = cluster.leader();
    isolate(cluster, old);
    const next = cluster.until(() =>
      cluster.running().find((member) => member !== old && member.view.isLeader),
    );
    cluster.clock.settle(next.write(put("new")));
    const read = told(old.linearizable().then(() => expect(keys(old)).toBe(1)));
    cluster.clock.run(1_000);
    expect(read.what).toBe("waiting");
    cluster.network.heal();
    cluster.clock.run(1_000);
    expect(read.what).toBe("done");
  });
});

describe("the timeout error", () => {
  test("reports a previous leader failure if the request arrived during a leader change", () => {
    const cluster = new Cluster(3).start();
    const leader = cluster.leader();
    const [asked] = cluster.followers();
    // The old leader receives the write but replicates nothing. A new one is elected, but the follower that
    // was asked does not learn of it.
    cluster.network.filter = (message) => message.kind !== "append" && message.kind !== "propose-refused";
    const outcome = told(asked!.write(put("a")));
    cluster.clock.run(50);
    cluster.crash(cluster.node(leader.id));
    cluster.clock.run(asked!.requestTimeoutMs + 1_000);
    expect(outcome.what).toBe(unknown("timeoutDueToLeaderFail"));
  });

  test("reports a lost connection if the leader was unreachable", () => {
    const cluster = new Cluster(3).start();
    cluster.clock.run(10_000);
    const [asked] = cluster.followers();
    cluster.network.filter = (message) => message.kind !== "propose";
    const outcome = told(asked!.write(put("a")));
    cluster.clock.run(100);
    cluster.network.heal();
    cluster.clock.run(asked!.requestTimeoutMs + 1_000);
    expect(outcome.what).toBe(unknown("timeoutDueToConnectionLost"));
  });

  test("is generic if no cause is known", () => {
    const cluster = new Cluster(3).start();
    cluster.clock.run(10_000);
    const [asked] = cluster.followers();
    cluster.network.filter = (message) => message.kind !== "propose";
    const outcome = told(asked!.write(put("a")));
    cluster.clock.run(asked!.requestTimeoutMs + 1_000);
    expect(outcome.what).toBe(unknown("timeout"));
    expect(asked!.counters().proposalsFailed).toBe(1);
  });
});

test("a restarted member does not match old entries to new requests", () => {
  const cluster = new Cluster(3).start();
  const [asked] = cluster.followers();
  const node = cluster.node(asked!.id);
  const before = Array.from({ length: 5 }, (_, i) => told(asked!.write(put(`before-${i}`))));
  cluster.clock.run(0.5);
  cluster.crash(node);
  const again = cluster.open(node);
  // Sequence numbers begin again after the restart, and entries from before it are applied again. They must
  // not be taken for the new requests.
  const after = Array.from({ length: 5 }, (_, i) => again.write(put(`after-${i}`), "put"));
  const revisions = cluster.clock.settle(Promise.all(after)).map(({ revision }) => revision);
  cluster.clock.settle(again.linearizable());
  expect(new Set(revisions).size).toBe(5);
  expect(Math.min(...revisions)).toBe(again.state.revision - 4);
  expect(before.every(({ what }) => what === "waiting")).toBeTrue();
});

test("duplicated, delayed and reordered batches are applied once", () => {
  const cluster = new Cluster(3, 4).start();
  cluster.network.weather = {
    delayMinMs: 0.2,
    delayMaxMs: 300,
    lostPerMille: 0,
    repeatedPerMille: 900,
    reordered: true,
  };
  const [first, second] = cluster.followers();
  const written: Promise<unknown>[] = [];
  for (let i = 0; i < 100; i++) {
    written.push((i % 2 === 0 ? first : second)!.write(put(`k${i}`)));
    cluster.clock.run(3);
  }
  cluster.clock.settle(Promise.all(written));
  sameKeys(cluster, 100);
  expect(cluster.running().map(({ state }) => state.revision)).toEqual([101, 101, 101]);
});

test("a thousand reads on a follower share a few ReadIndex requests", () => {
  const cluster = new Cluster(3).start();
  const [reader] = cluster.followers();
  let questions = 0;
  cluster.network.filter = (message) => {
    if (message.kind === "read-index") questions++;
    return true;
  };
  const reads: Promise<unknown>[] = [];
  for (let i = 0; i < 1_000; i++) {
    reads.push(reader!.linearizable());
    if (i % 100 === 0) cluster.clock.run(0.5);
  }
  cluster.clock.settle(Promise.all(reads));
  expect(questions).toBeLessThan(12);
});

test("a leader that cannot write holds forwarded writes for its successor, or rejects them", () => {
  const cluster = new Cluster(3).start();
  const leader = cluster.leader();
  const [asked, heir] = cluster.followers();
  leader.space.logFull(true);
  const refused = told(asked!.write(put("a")));
  cluster.clock.run(3_500);
  expect(refused.what).toBe(never("requestTooManyRequests"));
  const kept = told(asked!.write(put("b")));
  cluster.clock.run(1_000);
  expect(kept.what).toBe("waiting");
  cluster.clock.settle(leader.priority.moveForOperator(heir!.id));
  cluster.clock.run(100);
  expect(kept.what).toBe("done");
  sameKeys(cluster, 1);
});

test("[P6] a member that starts alone replays its committed entries before serving", () => {
  const cluster = new Cluster(3, 1, { applyCommitIntervalMs: 60_000 }).start();
  const { id } = cluster.leader();
  for (let i = 0; i < 500; i++) cluster.clock.settle(cluster.leader().write(put(`k${i}`)));
  const node = cluster.node(id);
  const { revision } = cluster.leader().state;
  for (const one of cluster.nodes) cluster.crash(one);
  const member = cluster.open(node);
  const { commit } = member.raft.status();
  expect(member.state.appliedIndex).toBeLessThan(commit);
  cluster.clock.settle(replayed(member, commit));
  expect(member.state.appliedIndex).toBeGreaterThanOrEqual(commit);
  // The last commit index may be missing on disk, because it is only written with the next batch.
  expect(member.state.revision).toBeGreaterThanOrEqual(revision - 2);
  expect(member.view.leader).toBe(0n);
});

describe("a founding member that lost its data", () => {
  test("is rejected by members that knew it, regardless of the leader, and exits", () => {
    const cluster = new Cluster(3).start();
    const former = cluster.leader();
    const lost = cluster.node(cluster.followers()[0]!.id);
    cluster.clock.settle(former.write(put("a")));
    cluster.loseDisk(lost);
    // The leader is stopped, so that the next one does not know what the lost member acknowledged.
    const place = cluster.node(former.id);
    cluster.crash(place);
    cluster.open(lost);
    cluster.clock.run(3_000);
    cluster.open(place);
    cluster.clock.run(3_000);
    expect(String(lost.world.fatal[0])).toContain("has already been bootstrapped");
    expect(String(lost.world.fatal[0])).toContain("keelson ctl member remove");
    const others = cluster.nodes.filter((node) => node !== lost);
    expect(others.flatMap(({ world }) => world.fatal)).toEqual([]);
    const [one] = others;
    expect(cluster.clock.settle(one!.member!.write(put("b"), "put")).revision).toBe(3);
  });

  test("may rejoin if it lost only unsynced entries, because peers record it only after a sync", () => {
    const cluster = new Cluster(3);
    for (const node of cluster.nodes) cluster.open(node);
    const slow = cluster.nodes[2]!;
    const { id } = slow.member!;
    slow.world.holdSyncs();
    const others = cluster.nodes.slice(0, 2).map(({ member }) => member!);
    cluster.clock.settle(Promise.all(others.map((member) => member.ready())));
    slow.member!.ready().catch(() => {});
    cluster.clock.run(3_000);
    expect(slow.member!.view.leader).not.toBe(0n);
    for (const { state } of others) {
      expect(state.cluster.members().find(({ ID }) => ID === id)?.clientURLs).toEqual([]);
    }
    cluster.crash(slow);
    cluster.clock.settle(cluster.open(slow).ready());
    expect(cluster.fatal()).toEqual([]);
  });
});
