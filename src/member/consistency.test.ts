import { describe, expect, test } from "bun:test";
import { Cluster, type Node } from "../../test/sim/cluster";
import { lines, put } from "../../test/sim/lagging";
import { refuse } from "../base/errors";
import { AlarmType } from "../proto/gen/etcd/rpc_pb";
import { Journal } from "../state/database/position";
import { compareHashes } from "./consistency";
import type { Member } from "./member";
import type { MemberOptions } from "./options";
import { raiseAlarm } from "./operations";

const hash = (id: bigint, value: number, compactRevision = 5) => ({ id, hash: value, compactRevision });

describe("the verdict", () => {
  test("equal hashes pass, even if some members do not respond", () => {
    expect(compareHashes([hash(1n, 7), hash(2n, 7), hash(3n, 7)], 3)).toEqual({ kind: "equal" });
    expect(compareHashes([hash(1n, 7)], 3)).toEqual({ kind: "equal" });
  });

  test("a member that differs from the majority is corrupt, even if it runs the check", () => {
    expect(compareHashes([hash(1n, 8), hash(2n, 7), hash(3n, 7)], 3)).toEqual({
      kind: "deviants",
      ids: [1n],
    });
    const five = [hash(1n, 7), hash(2n, 8), hash(3n, 7), hash(4n, 9), hash(5n, 7)];
    expect(compareHashes(five, 5)).toEqual({ kind: "deviants", ids: [2n, 4n] });
  });

  test("no single member is blamed without a majority", () => {
    expect(compareHashes([hash(1n, 7), hash(2n, 8)], 2)).toEqual({ kind: "unclear", ids: [1n, 2n] });
    // Only two of five members agree. The others may still outvote them.
    expect(compareHashes([hash(1n, 7), hash(2n, 7), hash(3n, 8)], 5).kind).toBe("unclear");
  });

  test("members that compacted differently are not compared with each other", () => {
    expect(compareHashes([hash(1n, 7), hash(2n, 8, 9), hash(3n, 7)], 3)).toEqual({ kind: "equal" });
  });
});

function clusterOf(size: number, options: Partial<MemberOptions> = {}) {
  const cluster = new Cluster(size, 1, options).start();
  const leader = cluster.leader();
  for (let i = 0; i < 20; i++) cluster.clock.settle(leader.write(put(`k${i}`)));
  cluster.clock.run(1_000);
  return { cluster, leader, node: (member: Member) => cluster.node(member.id) };
}

/** Changes a row and its checksum. A damaged disk would not do that, but a bug could. */
function falsify(member: Member): void {
  const { state } = member;
  const { database } = state;
  state.flush();
  const row = database
    .query<{ sequence: number; main: number; sub: number; checksum: number; record: Uint8Array }, []>(
      "SELECT * FROM revisions ORDER BY sequence LIMIT 1",
    )
    .get()!;
  const record = Buffer.from(row.record);
  record[record.length - 1] = record.at(-1)! ^ 1;
  const numbers = new Float64Array([row.sequence, row.main, row.sub, 0]);
  const checksum = Bun.hash.crc32(record, Bun.hash.crc32(new Uint8Array(numbers.buffer)));
  database
    .query("UPDATE revisions SET record = ?1, checksum = ?2 WHERE sequence = ?3")
    .run(record, checksum, row.sequence);
  // The sums over all rows are adapted too, so that a restart finds no error.
  const journal = new Journal(database);
  journal.position.rows.subtract(row.checksum);
  journal.position.rows.add(checksum);
  journal.write(0);
  journal.commit();
}

const corruptAlarms = (member: Member) =>
  member.state.cluster
    .alarms()
    .filter(({ alarm }) => alarm === AlarmType.CORRUPT)
    .map(({ memberID }) => memberID);

const compared = "compared this member's data with the other members";

describe("the periodic comparison", () => {
  const checking = { corruptCheckIntervalMs: 10_000 };

  test("consistent members raise no alarm during writes and compactions", () => {
    const { cluster, leader } = clusterOf(3, { ...checking, compactHashCheckIntervalMs: 5_000 });
    for (let round = 0; round < 30; round++) {
      cluster.clock.settle(leader.write(put(`k${round % 7}`)));
      if (round % 10 === 9) {
        const revision = BigInt(leader.state.revision - 3);
        cluster.clock.settle(
          leader.write({
            case: "compaction",
            value: { $typeName: "etcdserverpb.CompactionRequest", revision, physical: false },
          }),
        );
      }
      cluster.clock.run(2_000);
    }
    expect(leader.health.consistency.checks).toBeGreaterThan(5);
    expect(leader.health.consistency.mismatches).toBe(0);
    expect(corruptAlarms(leader)).toEqual([]);
  });

  test("a check that a compaction overtakes is skipped, and the next one runs", () => {
    const { cluster, leader, node } = clusterOf(3);
    const value = { $typeName: "etcdserverpb.CompactionRequest", revision: 15n, physical: false } as const;
    cluster.clock.settle(leader.write({ case: "compaction", value }));
    expect(cluster.clock.settle(leader.health.consistency.compare(10))).toBe(false);
    expect(lines(node(leader), "skipped a hash check: the revision has been compacted")).toBe(1);
    expect(cluster.clock.settle(leader.health.consistency.compare(15))).toBe(true);
    expect(cluster.fatal()).toEqual([]);
  });

  test("[P20] a divergent follower is identified, writes stop, and it no longer serves its data", () => {
    const { cluster, leader } = clusterOf(3, checking);
    const wrong = cluster.followers()[0]!;
    falsify(wrong);
    cluster.until(() => corruptAlarms(leader).length > 0);
    expect(corruptAlarms(leader)).toEqual([wrong.id]);
    expect(() => cluster.clock.settle(leader.write(put("k")))).toThrow("etcdserver: corrupt cluster");
    cluster.clock.run(1_000);
    expect(cluster.running().map(({ health }) => health.consistency.damaged)).toEqual(
      cluster.running().map((member) => member === wrong),
    );
    cluster.clock.run(30_000);
    expect(corruptAlarms(leader)).toEqual([wrong.id]);
  });

  test("[P20] a divergent leader is identified by its own check", () => {
    const { cluster, leader } = clusterOf(3, checking);
    falsify(leader);
    cluster.until(() => corruptAlarms(leader).length > 0);
    expect(corruptAlarms(leader)).toEqual([leader.id]);
  });

  test("if the members of a two-member cluster differ, the alarm names neither", () => {
    const { cluster, leader } = clusterOf(2, checking);
    falsify(leader);
    cluster.until(() => corruptAlarms(leader).length > 0);
    expect(corruptAlarms(leader)).toEqual([0n]);
  });

  test("a compaction is compared once, when all members have it", () => {
    const { cluster, leader } = clusterOf(3, { compactHashCheckIntervalMs: 1_000 });
    cluster.clock.run(5_000);
    expect(leader.health.consistency.checks).toBe(0);
    const [wrong] = cluster.followers();
    cluster.clock.settle(
      leader.write({
        case: "compaction",
        value: { $typeName: "etcdserverpb.CompactionRequest", revision: 21n, physical: false },
      }),
    );
    cluster.clock.run(5_000);
    expect(leader.health.consistency.checks).toBe(1);
    cluster.clock.settle(leader.write(put("k")));
    cluster.clock.run(100);
    falsify(wrong!);
    cluster.clock.settle(
      leader.write({
        case: "compaction",
        value: { $typeName: "etcdserverpb.CompactionRequest", revision: 22n, physical: false },
      }),
    );
    cluster.until(() => corruptAlarms(leader).length > 0);
    expect(corruptAlarms(leader)).toEqual([wrong!.id]);
  });
});

describe("the comparison before serving", () => {
  function restart(cluster: Cluster, node: Node): Member {
    cluster.clock.settle(node.member!.stop());
    return cluster.open(node);
  }

  test("a consistent member starts serving", () => {
    const { cluster, node } = clusterOf(3);
    const place = node(cluster.followers()[0]!);
    const again = restart(cluster, place);
    cluster.clock.settle(again.health.consistency.checkBeforeServing());
    expect(lines(place, compared)).toBe(1);
  });

  test("a member that differs from the majority refuses to serve and prints the fix; the majority serves", () => {
    const { cluster, leader, node } = clusterOf(3);
    const wrong = cluster.followers()[0]!;
    falsify(wrong);
    const again = restart(cluster, node(wrong));
    expect(() => cluster.clock.settle(again.health.consistency.checkBeforeServing())).toThrow("cannot serve");
    cluster.clock.settle(leader.health.consistency.checkBeforeServing());
  });

  test("a member keeps starting if a restore replaces the state that it is hashing", () => {
    const { cluster, leader, node } = clusterOf(3);
    const again = restart(cluster, node(cluster.followers()[0]!));
    const { state } = again;
    state.keys.hashKV = (revision) => ({
      next() {
        // This is how a replaced state fails its readers.
        if (state.compactedRevision > revision) throw refuse("timeout");
        return undefined;
      },
      close() {},
    });
    again.yield = () => again.pause(1);
    const checked = again.health.consistency.checkBeforeServing();
    const revision = BigInt(cluster.clock.settle(leader.write(put("k"))).revision);
    const value = { $typeName: "etcdserverpb.CompactionRequest", revision, physical: false } as const;
    cluster.clock.settle(Promise.all([checked, leader.write({ case: "compaction", value })]));
    expect(lines(node(again), "skipped a hash check: the revision has been compacted")).toBe(1);
  });

  test("when all members start together, each hashes its data only once", () => {
    const { cluster, node } = clusterOf(3);
    const again = cluster.running().map((member) => restart(cluster, node(member)));
    cluster.until(() =>
      again.every(({ state }) => state.revision === again[0]!.state.revision && state.revision > 20),
    );
    let runs = 0;
    for (const { state } of again) {
      const hashKV = state.keys.hashKV.bind(state.keys);
      state.keys.hashKV = (revision) => {
        runs++;
        const run = hashKV(revision);
        // The hash takes until the other members have asked for it.
        const next = run.next.bind(run);
        const untilMs = cluster.clock.monotonicMs() + 500;
        run.next = (rowsMax) => (cluster.clock.monotonicMs() < untilMs ? undefined : next(rowsMax));
        return run;
      };
    }
    cluster.clock.settle(Promise.all(again.map(({ health }) => health.consistency.checkBeforeServing())));
    expect(runs).toBe(3);
  });

  /** Returns how long the check on start takes in a cluster of three, after `lose` has been called. */
  function tookMs(lose: (cluster: Cluster, followers: readonly Member[], leader: Member) => void): number {
    const { cluster, leader } = clusterOf(3);
    lose(cluster, cluster.followers(), leader);
    const startedAtMs = cluster.clock.monotonicMs();
    cluster.clock.settle(leader.health.consistency.checkBeforeServing());
    return cluster.clock.monotonicMs() - startedAtMs;
  }

  test("does not wait for absent or irrelevant members, and only briefly for unresponsive ones", () => {
    const gone = (cluster: Cluster, members: readonly Member[]) => {
      for (const { id } of members) cluster.crash(cluster.node(id));
    };
    const silent = ({ network }: Cluster, members: readonly Member[], leader: Member) => {
      for (const { id } of members) network.part([id], [leader.id]);
    };
    expect(tookMs((cluster, [one]) => gone(cluster, [one!]))).toBeLessThan(200);
    expect(tookMs(gone)).toBeLessThan(200);
    expect(tookMs((cluster, [one], leader) => silent(cluster, [one!], leader))).toBeLessThan(200);
    expect(tookMs(silent)).toBeWithin(3_000, 5_000);
    // After --force-new-cluster the others are still members until the log has removed them.
    const { cluster, leader, node } = clusterOf(3);
    const place = node(leader);
    const others = cluster.followers().map(({ id }) => id);
    cluster.network.part(others, [leader.id]);
    for (const one of cluster.nodes) cluster.crash(one);
    const alone = place.world.open({ ...place.options, forceNewCluster: true });
    const startedAtMs = cluster.clock.monotonicMs();
    cluster.clock.settle(alone.health.consistency.checkBeforeServing());
    expect(cluster.clock.monotonicMs() - startedAtMs).toBeLessThan(200);
  });

  test("a CORRUPT alarm marks the member as damaged, and disarming it allows writes again", () => {
    const { cluster, leader } = clusterOf(3);
    cluster.clock.settle(leader.propose(raiseAlarm(leader.id, AlarmType.CORRUPT)));
    expect(leader.health.consistency.damaged).toBe(true);
    cluster.clock.settle(
      leader.write({
        case: "alarm",
        value: {
          $typeName: "etcdserverpb.AlarmRequest",
          action: 2,
          memberID: leader.id,
          alarm: AlarmType.CORRUPT,
        },
      }),
    );
    expect(leader.health.consistency.damaged).toBe(false);
    cluster.clock.settle(leader.write(put("k")));
  });
});
