/**
 * Tests leases on complete clusters. They are renewed on any member, and the leader
 * measures their time (`rules.md`).
 */
import { expect, test } from "bun:test";
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { Cluster, peerUrl } from "../../../test/sim/cluster";
import { refuse } from "../../base/errors";
import { PutRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import { MoveBatchSchema, MoveInRequestSchema } from "../../proto/gen/keelson/move_pb";
import { encodeInt64 } from "../../proto/wire";
import { encodeRecord } from "../../state/mvcc/record";
import type { Member } from "../member";

const id = 77n;

function grant(ttlSeconds: number, lease = id) {
  const value = {
    $typeName: "etcdserverpb.LeaseGrantRequest",
    ID: lease,
    TTL: BigInt(ttlSeconds),
  } as const;
  return { case: "leaseGrant", value } as const;
}

function put(key: string, lease: bigint) {
  const request = create(PutRequestSchema, { key: new TextEncoder().encode(key), lease });
  return { case: "put", value: request } as const;
}

function renewed(member: Member, lease = id): Promise<number> {
  return Promise.resolve(member.renewals.renew(lease));
}

function granted(ttlSeconds: number, options: ConstructorParameters<typeof Cluster>[2] = {}): Cluster {
  const cluster = new Cluster(3, 1, options).start();
  cluster.clock.settle(cluster.leader().write(grant(ttlSeconds)));
  return cluster;
}

/** Revokes the lease while the leader's disk is blocked, so that it cannot apply what the others have committed. */
function revokedUnseen() {
  const cluster = granted(30);
  const leader = cluster.leader();
  const follower = cluster.followers()[0]!;
  const release = cluster.node(leader.id).world.holdSyncs();
  const value = { $typeName: "keelson.LeaseRevoke", id, expiredInTerm: 0n, ifUnused: false } as const;
  cluster.clock.settle(follower.write({ case: "leaseRevoke", value }));
  return { cluster, leader, follower, release };
}

test("L13 any member serves renewals and TTL requests by forwarding them to the leader", () => {
  const cluster = granted(10);
  cluster.clock.run(4_500);
  for (const member of cluster.running()) {
    const left = cluster.clock.settle(member.renewals.timeToLive(id));
    expect(left).toEqual({ grantedTtlSeconds: 10, remainingSeconds: 5 });
  }
  for (const member of cluster.running()) {
    cluster.clock.run(5_000);
    expect(cluster.clock.settle(renewed(member))).toBe(10);
  }
  expect(cluster.clock.settle(cluster.followers()[0]!.renewals.timeToLive(id))).toEqual({
    grantedTtlSeconds: 10,
    remainingSeconds: 9,
  });
  expect(cluster.clock.settle(cluster.followers()[0]!.renewals.timeToLive(5n))).toBeUndefined();
});

test("L13 a follower batches renewals", () => {
  const cluster = granted(60);
  const follower = cluster.followers()[0]!;
  const leases = Array.from({ length: 500 }, (_, i) => BigInt(1_000 + i));
  cluster.clock.settle(Promise.all(leases.map((lease) => follower.write(grant(60, lease)))));
  let calls = 0;
  cluster.network.filter = (message) => {
    if (message.kind === "call") calls++;
    return true;
  };
  const answers = cluster.clock.settle(Promise.all(leases.map((lease) => renewed(follower, lease))));
  expect(new Set(answers)).toEqual(new Set([60]));
  expect(calls).toBe(1);
});

test("L13 a renewal whose leader is gone is answered by the next one", () => {
  const cluster = granted(30);
  const [follower] = cluster.followers();
  const lost = cluster.leader();
  const answer = renewed(follower!);
  cluster.crash(cluster.node(lost.id));
  expect(cluster.clock.settle(answer)).toBe(30);
  expect(cluster.leader().id).not.toBe(lost.id);
});

test("L13 a renewal fails with a no-leader error if there is no leader", () => {
  const cluster = granted(30);
  const [follower, other] = cluster.followers();
  const leader = cluster.leader();
  cluster.crash(cluster.node(leader.id));
  cluster.crash(cluster.node(other!.id));
  cluster.clock.run(3_000);
  const outcome = cluster.clock.settle(renewed(follower!).catch((error: unknown) => error));
  expect(outcome).toMatchObject({ message: refuse("noLeader").message });
});

test("L14 a partitioned leader answers no renewal, and the next leader does after healing", () => {
  const cluster = granted(60);
  const leader = cluster.leader();
  const others = cluster.followers().map((member) => member.id);
  cluster.network.part([leader.id], others);
  let answered = false;
  const answer = renewed(leader).then((ttlSeconds) => {
    answered = true;
    return ttlSeconds;
  });
  cluster.clock.run(5_000);
  expect(answered).toBeFalse();
  cluster.network.heal();
  expect(cluster.clock.settle(answer)).toBe(60);
  expect(cluster.leader().id).not.toBe(leader.id);
});

test("L14 a single voter does not renew a lease that a learner has seen revoked", () => {
  const cluster = new Cluster(1).start();
  const [voter] = cluster.running();
  const added = voter!.membership.add({ peerUrls: [peerUrl("m2")], isLearner: true });
  const { id: memberId, members } = cluster.clock.settle(added);
  const others = members.filter(({ ID }) => ID !== memberId);
  const { member: learner } = cluster.join("m2", {
    clusterId: voter!.clusterId,
    memberId,
    name: "m2",
    members: others.map(({ ID, peerURLs }) => ({ id: ID, peerUrls: peerURLs })),
    promote: false,
  });
  cluster.clock.settle(learner!.ready());
  cluster.clock.settle(voter!.write(grant(60)));
  cluster.until(() => learner!.state.leases.info(id));
  // The voter commits entries and tells the learner, but does not apply them itself, as during a checkpoint.
  const release = cluster.node(voter!.id).world.holdApply();
  const revoked = voter!.write({
    case: "leaseRevoke",
    value: { $typeName: "keelson.LeaseRevoke", id, expiredInTerm: 0n, ifUnused: false },
  });
  cluster.until(() => learner!.state.leases.info(id) === undefined);
  const answers = [renewed(voter!), renewed(learner!)];
  cluster.clock.run(100);
  release();
  expect(cluster.clock.settle(Promise.all(answers))).toEqual([0, 0]);
  cluster.clock.settle(revoked);
});

test("L14 an acknowledged renewal is honoured by the next leader", () => {
  const ttlSeconds = 5;
  for (let seed = 1; seed <= 5; seed++) {
    const cluster = new Cluster(3, seed, { leaseCheckpoints: true }).start();
    const first = cluster.leader();
    cluster.clock.settle(first.write(grant(ttlSeconds)));
    cluster.clock.settle(first.write(put("a", id)));
    cluster.clock.run(4_000);
    const [follower] = cluster.followers();
    const askedAtMs = cluster.clock.monotonicMs();
    expect(cluster.clock.settle(renewed(follower!))).toBe(ttlSeconds);
    cluster.crash(cluster.node(first.id));
    cluster.until(() => follower!.state.leases.info(id) === undefined);
    const livedMs = cluster.clock.monotonicMs() - askedAtMs;
    expect(livedMs).toBeGreaterThanOrEqual(ttlSeconds * 1_000);
    expect(livedMs).toBeLessThan(15_000);
  }
});

test("L15 a follower reports a lease as gone once its revoke is applied, and an unknown one immediately", () => {
  const cluster = granted(2);
  const [follower] = cluster.followers();
  expect(cluster.clock.settle(renewed(follower!, 12_345n))).toBe(0);
  cluster.clock.run(2_000);
  expect(cluster.clock.settle(renewed(follower!))).toBe(0);
  expect(cluster.leader().state.leases.info(id)).toBeUndefined();
});

test("[#12528] L8 a deposed leader revokes nothing that the next one keeps", () => {
  const cluster = granted(3);
  const old = cluster.leader();
  const others = cluster.followers();
  cluster.clock.run(1_000);
  // The old leader is disconnected just before the lease expires, so it proposes a
  // revoke that cannot be committed.
  cluster.network.part(
    [old.id],
    others.map((member) => member.id),
  );
  cluster.until(() => others.some((member) => member.view.isLeader));
  const next = others.find((member) => member.view.isLeader)!;
  cluster.until(() => next.leases.leading);
  expect(cluster.clock.settle(renewed(next))).toBe(3);
  cluster.network.heal();
  cluster.clock.run(1_500);
  expect(next.state.leases.info(id)).toBeDefined();
  expect(old.state.leases.info(id)).toBeDefined();
  expect(cluster.fatal()).toEqual([]);
});

test("L14 a renewal that races with a revoke is reported as failed", () => {
  const { cluster, leader, follower, release } = revokedUnseen();
  expect(leader.state.leases.info(id)).toBeDefined();
  const answer = renewed(follower);
  cluster.clock.run(100);
  release();
  expect(cluster.clock.settle(answer)).toBe(0);
});

test("L11 a lease id that is granted again during a renewal returns the new TTL", () => {
  const { cluster, follower, release } = revokedUnseen();
  cluster.clock.settle(follower.write(grant(5)));
  const answer = renewed(follower);
  cluster.clock.run(100);
  release();
  expect(cluster.clock.settle(answer)).toBe(5);
});

/**
 * Creates a cluster with a lease of twenty minutes, and lets time pass until just before the
 * first checkpoint of the lease.
 */
function aboutToRecord(): { readonly cluster: Cluster; readonly leader: Member } {
  const cluster = granted(1_200, { leaseCheckpoints: true });
  const leader = cluster.leader();
  cluster.until(() => leader.leases.remainingMs(id)! <= 900_100, 400_000);
  return { cluster, leader };
}

/** Stops the leader, and returns the remaining TTL of the lease under the next one. */
function leftUnderNext(cluster: Cluster): number {
  cluster.crash(cluster.node(cluster.leader().id));
  const next = cluster.leader();
  cluster.until(() => next.leases.leading);
  return cluster.clock.settle(next.renewals.timeToLive(id))!.remainingSeconds;
}

test("L10 a checkpoint that a deposed leader proposed does not shorten a renewal by the next one", () => {
  const { cluster, leader: old } = aboutToRecord();
  const others = cluster.followers();
  cluster.network.part(
    [old.id],
    others.map((member) => member.id),
  );
  cluster.clock.run(600);
  expect(old.counters().proposalsPending).toBe(1);
  cluster.until(() => others.some((member) => member.leases.leading));
  const next = others.find((member) => member.leases.leading)!;
  expect(cluster.clock.settle(renewed(next))).toBe(1_200);
  cluster.network.heal();
  cluster.until(() => old.counters().proposalsPending === 0);
  expect(leftUnderNext(cluster)).toBeGreaterThan(1_190);
});

test("L10 no checkpoint is written between clearing one and the renewal that required it", () => {
  const { cluster, leader } = aboutToRecord();
  cluster.clock.run(1_000);
  expect(leader.state.leases.info(id)!.remainingTtlSeconds).toBe(900);
  // The proposal to clear the checkpoint waits for the disks, while the next checkpoint becomes due.
  cluster.until(() => leader.leases.remainingMs(id)! <= 600_100, 400_000);
  const release = cluster.running().map((member) => cluster.node(member.id).world.holdSyncs());
  const answer = renewed(leader);
  cluster.clock.run(900);
  for (const go of release) go();
  expect(cluster.clock.settle(answer)).toBe(1_200);
  cluster.clock.run(100);
  expect(leftUnderNext(cluster)).toBeGreaterThan(1_190);
});

test("L16 during a migration, every stored lease is renewed and has its full TTL; it expires only afterwards", () => {
  const cluster = new Cluster(3, 1).start();
  const { clock } = cluster;
  const leader = cluster.leader();
  const follower = cluster.followers()[0]!;
  const placeholder = 78n;
  let step = 0n;
  const migrate = (batch: MessageInitShape<typeof MoveBatchSchema>) => {
    const data = toBinary(MoveBatchSchema, create(MoveBatchSchema, batch));
    const value = create(MoveInRequestSchema, { source: 5n, step: step++, data });
    clock.settle(leader.write({ case: "moveIn", value }));
  };
  const record = encodeRecord(Buffer.from("a"), 2, 2, 1, Buffer.from("v"), encodeInt64(placeholder));
  migrate({ fromRevision: 1n, revision: 2n, records: [record], subs: [0], leases: [{ id, ttlSeconds: 3n }] });
  clock.run(10_000);
  expect(clock.settle(renewed(follower))).toBe(3);
  expect(clock.settle(follower.renewals.timeToLive(id))).toEqual({
    grantedTtlSeconds: 3,
    remainingSeconds: 3,
  });
  expect(clock.settle(renewed(follower, placeholder))).toBeGreaterThan(0);
  expect(clock.settle(renewed(follower, 79n))).toBe(0);
  migrate({ fromRevision: 2n, revision: 2n, isLast: true });
  clock.run(2_900);
  expect(follower.state.leases.info(id)).toBeDefined();
  clock.run(3_000);
  expect(follower.state.leases.info(id)).toBeUndefined();
});

test.each([
  ["a renewal", renewed],
  ["a TTL request", async (member: Member) => (await member.renewals.timeToLive(id))?.grantedTtlSeconds],
])(
  "L15 %s does not report a lease as gone if the leader steps down right after confirmation",
  (_name, ask) => {
    const answers = new Set<unknown>();
    for (let microtasks = 0; microtasks < 6; microtasks++) {
      const cluster = granted(30);
      const leader = cluster.leader();
      const linearizable = leader.linearizable.bind(leader);
      leader.linearizable = () => {
        const confirmed = linearizable();
        let later = confirmed;
        for (let count = 0; count < microtasks; count++) later = later.then(() => undefined);
        void later.then(() => leader.leases.demote());
        return confirmed;
      };
      answers.add(cluster.clock.settle(ask(cluster.followers()[0]!).catch(() => "refused")));
    }
    expect(answers).toEqual(new Set(["refused", 30]));
  },
);
