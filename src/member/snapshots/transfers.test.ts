/** Tests members that need entries which the log no longer has, and therefore get a snapshot. */
import { expect, test } from "bun:test";
import { Cluster, peerUrl } from "../../../test/sim/cluster";
import {
  everything,
  installed,
  lagging,
  lines,
  outrun,
  put,
  sameState,
  shortLog,
} from "../../../test/sim/lagging";
import { refuse, type StoreError } from "../../base/errors";
import { retiredStateMs, snapshotBytesPerSecondMin } from "../../base/limits";
import { createRequest, Reader } from "../../watch/test-support/fakes";

const refused = "could not install the leader's snapshot; the leader will send another";

test("a follower behind the truncated log catches up from a snapshot", () => {
  const { cluster, leader, follower, node } = lagging();
  cluster.clock.settle(
    leader.write({
      case: "leaseGrant",
      value: { $typeName: "etcdserverpb.LeaseGrantRequest", ID: 7n, TTL: 600n },
    }),
  );
  cluster.clock.settle(leader.write(put("leased", "v", 7n)));
  outrun(cluster, leader);
  cluster.network.heal();
  cluster.until(() => follower.state.appliedIndex === leader.state.appliedIndex);
  expect(lines(node, installed)).toBe(1);
  sameState(follower, leader);
  expect(follower.state.leases.info(7n)?.keys).toEqual(["leased"]);
  // Checks that the member works again: it accepts writes and reads, and survives a restart.
  cluster.clock.settle(follower.write(put("after")));
  cluster.clock.settle(follower.linearizable());
  cluster.clock.run(2_000);
  expect(node.world.disk.list("/data").filter((name) => name.startsWith("state"))).toEqual(["state-2"]);
  cluster.crash(node);
  const again = cluster.open(node);
  cluster.until(() => again.state.appliedIndex === leader.state.appliedIndex);
  sameState(again, leader);
  expect(lines(node, installed)).toBe(1);
  expect(cluster.fatal()).toEqual([]);
});

test("[#15271] [#20221] watchers at a member that installs a snapshot see every event once, in order", () => {
  const { cluster, leader, follower } = lagging();
  const reader = new Reader();
  const stream = follower.hub.openStream(reader, follower.monotonicMs());
  const { revision } = follower.state;
  stream.create(createRequest("k", { end: "l", watchId: 1, prevKv: true }));
  stream.create(createRequest("k", { end: "l", watchId: 2, start: revision + 40 }));
  stream.create(createRequest("k", { end: "l", watchId: 3, start: revision + 1_000 }));
  stream.requestProgress();
  outrun(cluster, leader);
  outrun(cluster, leader);
  cluster.network.heal();
  cluster.until(() => follower.state.appliedIndex === leader.state.appliedIndex);
  cluster.clock.settle(leader.write(put("k0-0", "last")));
  cluster.clock.run(1_000);
  const seen = (id: bigint) =>
    reader.messages.filter(({ watchId }) => watchId === id).flatMap(({ events }) => events);
  const revisions = (id: bigint) => seen(id).map(({ kv }) => Number(kv!.modRevision) - revision);
  expect(revisions(1n)).toEqual(Array.from({ length: 161 }, (_, i) => i + 1));
  expect(revisions(2n)).toEqual(Array.from({ length: 122 }, (_, i) => i + 40));
  expect(revisions(3n)).toEqual([]);
  // The second half of the writes changed the same keys again, so these events have a previous value.
  for (const [at, { kv, prevKv }] of seen(1n).entries()) {
    expect(prevKv === undefined).toBe(at < 80);
    if (prevKv !== undefined) expect(prevKv.modRevision).toBeLessThan(kv!.modRevision);
  }
  let newest = 0n;
  for (const { header } of reader.messages) {
    expect(header!.revision).toBeGreaterThanOrEqual(newest);
    newest = header!.revision;
  }
});

test("watchers behind the snapshot's compact revision get a compaction error", () => {
  const { cluster, leader, follower } = lagging();
  const reader = new Reader();
  const stream = follower.hub.openStream(reader, follower.monotonicMs());
  stream.create(createRequest("k", { end: "l", watchId: 1 }));
  const next = follower.state.revision + 1;
  outrun(cluster, leader);
  cluster.clock.settle(
    leader.write({
      case: "compaction",
      value: {
        $typeName: "etcdserverpb.CompactionRequest",
        revision: BigInt(leader.state.revision),
        physical: false,
      },
    }),
  );
  outrun(cluster, leader);
  reader.take();
  cluster.network.heal();
  cluster.until(() => follower.state.appliedIndex === leader.state.appliedIndex);
  cluster.clock.run(1_000);
  const [last] = reader.take();
  expect(last).toMatchObject({ watchId: 1n, canceled: true });
  expect(Number(last!.compactRevision)).toBeGreaterThan(next);
});

test("running reads finish at their revision, and pending requests report correct outcomes", () => {
  const { cluster, leader, follower } = lagging();
  for (let i = 0; i < 10; i++) follower.state.keys.range(everything);
  const { count } = follower.state.keys.range(everything);
  const reading = follower.state.keys.rangeSliced(everything);
  const outcome = follower.write(put("lost")).then(
    () => "written",
    (error: StoreError) => `${error.definite} ${error.message}`,
  );
  cluster.clock.run(10);
  outrun(cluster, leader);
  cluster.network.heal();
  cluster.until(() => follower.state.appliedIndex === leader.state.appliedIndex);
  const slice = reading.next(100, 1e6);
  expect([slice.done, slice.count]).toEqual([true, count]);
  reading.close();
  // This member cannot know whether the leader received the proposal before the connection broke.
  expect(cluster.clock.settle(outcome)).toContain("false etcdserver: request timed out");
  cluster.clock.settle(follower.linearizable());
  sameState(follower, leader);
});

test("[#18055] two snapshots in quick succession, the second while the first is being installed", () => {
  const { cluster, leader, follower, node } = lagging();
  outrun(cluster, leader);
  cluster.network.heal();
  cluster.until(() => follower.storage.transfers.receiver.status !== undefined);
  const first = follower.storage.transfers.receiver.status!.index;
  // While the snapshot is being installed, the leader announces the same one and another one.
  for (const index of [first, first + 1]) {
    const { configuration } = leader.raft.status();
    follower.storage.transfers.receive({
      kind: "snapshot",
      from: leader.id,
      to: follower.id,
      term: leader.view.term,
      position: { index, term: leader.view.term, configuration },
    });
  }
  cluster.until(() => lines(cluster.node(leader.id), "a member installed the snapshot") === 1);
  const others = cluster.running().filter((member) => member !== follower);
  cluster.network.part(
    [follower.id],
    others.map(({ id }) => id),
  );
  // The leader keeps its log for a while for a follower that has just installed a snapshot.
  cluster.clock.run(35_000);
  outrun(cluster, leader, "again");
  cluster.network.heal();
  cluster.until(() => follower.state.appliedIndex === leader.state.appliedIndex);
  expect(lines(node, installed)).toBe(2);
  sameState(follower, leader);
  cluster.clock.run(2_000);
  expect(node.world.disk.list("/data").filter((name) => name.startsWith("state"))).toEqual(["state-3"]);
  expect(cluster.fatal()).toEqual([]);
});

test("a read that outlives a replaced state is rejected, without a corruption error", () => {
  const { cluster, leader, follower, node } = lagging();
  const reading = follower.state.keys.rangeSliced(everything);
  outrun(cluster, leader);
  cluster.network.heal();
  cluster.until(() => lines(node, installed) === 1);
  const { disk } = node.world;
  const { remove } = disk;
  const read: string[] = [];
  disk.remove = (path) => {
    if (path === "/data/state-1/state.db") {
      try {
        read.push(`${reading.next(1, 1).count} keys`);
      } catch (error) {
        read.push((error as Error).message);
      }
    }
    remove.call(disk, path);
  };
  cluster.clock.run(retiredStateMs - 5_000);
  expect(read).toEqual([]);
  cluster.clock.run(10_000);
  expect(read).toEqual([refuse("timeout").message]);
  reading.close();
  expect(cluster.fatal()).toEqual([]);
});

test("a replaced state that is still being read is deleted at the next replacement", () => {
  const { cluster, leader, follower, node } = lagging({ bounds: { checkpointPauseMs: 500 } });
  const others = cluster.running().filter((member) => member !== follower);
  const reading = follower.state.keys.rangeSliced(everything);
  for (let round = 1; round <= 2; round++) {
    for (let i = 0; i < 80; i++) cluster.clock.settle(leader.write(put(`k${i}`, new Uint8Array(1_024))));
    cluster.clock.run(3_000);
    cluster.network.heal();
    cluster.until(() => lines(node, installed) === round);
    // Until the leader hears of the install, it keeps its log for this follower.
    cluster.clock.run(500);
    cluster.network.part(
      [follower.id],
      others.map(({ id }) => id),
    );
  }
  cluster.clock.run(1_000);
  expect(node.world.disk.list("/data").filter((name) => name.startsWith("state"))).toEqual(["state-3"]);
  reading.close();
  expect(cluster.fatal()).toEqual([]);
});

test("several followers share one copy, which is deleted when no longer needed", () => {
  const cluster = new Cluster(5, 3, shortLog).start();
  const leader = cluster.leader();
  const late = cluster.followers().slice(0, 2);
  const others = cluster.running().filter((member) => !late.includes(member));
  cluster.network.part(
    late.map(({ id }) => id),
    others.map(({ id }) => id),
  );
  outrun(cluster, leader);
  cluster.network.heal();
  cluster.until(() => late.every(({ state }) => state.appliedIndex === leader.state.appliedIndex));
  const leading = cluster.node(leader.id);
  expect(lines(leading, "took a snapshot for lagging members")).toBe(1);
  cluster.clock.run(1_000);
  expect(leader.storage.transfers.sender.succeeded).toBe(2);
  cluster.clock.run(40_000);
  expect(leading.world.disk.list("/data").filter((name) => name.startsWith("snapshot"))).toEqual([]);
});

test("a transfer resumes at the same offset after a lost connection", () => {
  const { cluster, leader, follower, node } = lagging();
  outrun(cluster, leader, "k", 40 * 1_024);
  cluster.network.heal();
  cluster.until(() => (follower.storage.transfers.receiver.status?.doneBytes ?? 0) > 0);
  const others = cluster.running().filter((member) => member !== follower);
  cluster.network.part(
    [follower.id],
    others.map(({ id }) => id),
  );
  cluster.clock.run(3_000);
  cluster.network.heal();
  cluster.until(() => lines(node, installed) === 1);
  expect(lines(node, "receiving a snapshot from the leader")).toBe(1);
  expect(follower.storage.transfers.receiver.receivedBytes).toBe(leader.storage.transfers.sender.sentBytes);
  sameState(follower, leader);
});

test("if the leader crashes during a transfer, the next leader sends its own snapshot", () => {
  const { cluster, leader, follower, node } = lagging();
  outrun(cluster, leader, "k", 40 * 1_024);
  cluster.network.heal();
  cluster.until(() => (follower.storage.transfers.receiver.status?.doneBytes ?? 0) > 0);
  cluster.crash(cluster.node(leader.id));
  const next = cluster.leader();
  cluster.until(() => follower.state.appliedIndex === next.state.appliedIndex);
  expect(lines(node, installed)).toBe(1);
  cluster.clock.settle(follower.write(put("after")));
  sameState(follower, next);
});

test("a snapshot corrupted in transit is rejected, and another is sent", () => {
  const { cluster, leader, follower, node } = lagging();
  outrun(cluster, leader, "k", 4 * 1_024);
  const { sender } = leader.storage.transfers;
  const { readPiece } = sender;
  let rotten = 0;
  sender.readPiece = async (from, name, offset, bytesMax) => {
    const piece = Uint8Array.from(await readPiece.call(sender, from, name, offset, bytesMax));
    if (!name.endsWith(".json") && rotten++ === 0) piece[4_000] = piece[4_000]! ^ 1;
    return piece;
  };
  cluster.network.heal();
  cluster.until(() => follower.state.appliedIndex === leader.state.appliedIndex);
  expect(rotten).toBeGreaterThan(1);
  expect(lines(node, refused)).toBe(1);
  expect(lines(node, installed)).toBe(1);
  sameState(follower, leader);
});

test("if the leader cannot pin its database, it logs the reason and retries while the follower waits", () => {
  const { cluster, leader, follower } = lagging();
  outrun(cluster, leader);
  const leading = cluster.node(leader.id);
  const { housekeeping } = leader.storage;
  const hold = housekeeping.holdImage;
  housekeeping.holdImage = () => Promise.reject(refuse("noSpace"));
  cluster.network.heal();
  cluster.clock.run(20_000);
  const failed = "could not take a snapshot for a lagging member";
  expect(lines(leading, failed)).toBeGreaterThan(2);
  // The pauses between the attempts grow: 1, 2, 4 and 8 seconds.
  expect(lines(leading, failed)).toBeLessThan(7);
  housekeeping.holdImage = hold;
  cluster.until(() => follower.state.appliedIndex === leader.state.appliedIndex);
  sameState(follower, leader);
});

test("a failed free-space check is not fatal while a snapshot is offered", () => {
  const { cluster, leader, follower } = lagging();
  outrun(cluster, leader, "k", 40 * 1_024);
  cluster.network.heal();
  cluster.until(() => (follower.storage.transfers.receiver.status?.doneBytes ?? 0) > 0);
  const { disk } = cluster.node(leader.id).world;
  const { freeBytes } = disk;
  disk.freeBytes = () => {
    throw new Error("ENOENT: no such file or directory, statfs '/data'");
  };
  expect(leader.storage.transfers.sender.keepFrom).toBeGreaterThan(0);
  cluster.clock.run(10_000);
  disk.freeBytes = freeBytes;
  cluster.until(() => follower.state.appliedIndex === leader.state.appliedIndex);
  expect(cluster.fatal()).toEqual([]);
});

test.each(["data", "log"])(
  "a transfer gives up its image when the %s disk gets tight, and is repeated",
  (kind) => {
    const { cluster, leader, follower } = lagging({ logDirectory: "/log" });
    outrun(cluster, leader, "k", 40 * 1_024);
    cluster.network.heal();
    cluster.until(() => leader.storage.transfers.sender.status.length > 0);
    const { sender } = leader.storage.transfers;
    const { readPiece } = sender;
    sender.readPiece = (from, name, offset) => readPiece.call(sender, from, name, offset, 1_024);
    const tight = kind === "log" ? leader.options.logDirectory : leader.options.dataDirectory;
    cluster.node(leader.id).world.disk.freeBytes = (path) => (path === tight ? 100 * 1024 ** 2 : Infinity);
    cluster.clock.run(300);
    sender.readPiece = readPiece;
    cluster.until(() => follower.state.appliedIndex === leader.state.appliedIndex);
    expect(lines(cluster.node(leader.id), "aborted a snapshot that members were downloading")).toBe(1);
  },
);

test("a snapshot image that is lost during a transfer is replaced", () => {
  const { cluster, leader, follower, node } = lagging();
  outrun(cluster, leader, "k", 40 * 1_024);
  const { housekeeping } = leader.storage;
  const hold = housekeeping.holdImage;
  let reads = 0;
  housekeeping.holdImage = async () => {
    housekeeping.holdImage = hold;
    const image = await hold.call(housekeeping);
    const read = image.read.bind(image);
    image.read = (offset, length) => (++reads > 2 ? Promise.reject(refuse("noSpace")) : read(offset, length));
    return image;
  };
  cluster.network.heal();
  cluster.until(() => follower.state.appliedIndex === leader.state.appliedIndex);
  expect(reads).toBe(3);
  expect(lines(cluster.node(leader.id), "aborted a snapshot that members were downloading")).toBe(1);
  expect([lines(node, refused), lines(node, installed)]).toEqual([1, 1]);
  sameState(follower, leader);
});

test("a follower without free space rejects offers, which back off, and catches up once it has space", () => {
  const { cluster, leader, follower, node } = lagging();
  outrun(cluster, leader);
  const { disk } = node.world;
  disk.budgetBytes = 8 * 1024 ** 2;
  cluster.network.heal();
  cluster.clock.run(30_000);
  expect(lines(node, refused)).toBeGreaterThan(1);
  expect(lines(node, refused)).toBeLessThan(8);
  expect(leader.state.appliedIndex).toBeGreaterThan(follower.state.appliedIndex);
  disk.budgetBytes = Infinity;
  cluster.until(() => follower.state.appliedIndex === leader.state.appliedIndex);
  sameState(follower, leader);
});

test("a receiver starts at the lowest rate, which grows gradually", () => {
  const { cluster, leader, follower } = lagging();
  outrun(cluster, leader, "k", 256 * 1024);
  cluster.network.heal();
  cluster.until(() => follower.storage.transfers.receiver.status !== undefined);
  const startedAtMs = cluster.clock.monotonicMs();
  cluster.until(() => follower.state.appliedIndex === leader.state.appliedIndex);
  const seconds = (cluster.clock.monotonicMs() - startedAtMs) / 1_000;
  const bytes = leader.storage.transfers.sender.sentBytes;
  expect(bytes).toBeGreaterThan(16 * 1024 ** 2);
  expect(bytes / seconds).toBeLessThan(1.8 * snapshotBytesPerSecondMin);
  expect(bytes / seconds).toBeGreaterThan(snapshotBytesPerSecondMin);
});

test("a member with a missing or corrupt database refuses to start, and catches up once re-added", () => {
  const { cluster, leader, follower, node } = lagging();
  cluster.network.heal();
  outrun(cluster, leader);
  cluster.until(() => follower.state.appliedIndex === leader.state.appliedIndex);
  const { id } = follower;
  // The log has been truncated, so the damaged state cannot be rebuilt from it.
  follower.state.database.run("UPDATE revisions SET checksum = 1 WHERE sequence = 5");
  cluster.clock.settle(follower.stop());
  expect(() => cluster.open(node)).toThrow("add it again");
  cluster.crash(node);
  for (const name of node.world.disk.list("/data/state-1")) node.world.disk.remove(`/data/state-1/${name}`);
  node.world.disk.syncDirectory("/data/state-1");
  expect(() => cluster.open(node)).toThrow("add it again");
  cluster.crash(node);

  // Follows the advice in the error message: the member is replaced by one with a new id. So the old
  // member's acknowledgements stay valid.
  cluster.clock.run(10_000);
  cluster.clock.settle(leader.membership.remove(id));
  outrun(cluster, leader, "later");
  cluster.clock.run(10_000);
  const added = cluster.clock.settle(leader.membership.add({ peerUrls: [peerUrl("m4")], isLearner: true }));
  const fresh = cluster.join("m4", {
    clusterId: leader.clusterId,
    memberId: added.id,
    name: "m4",
    members: leader.state.cluster
      .members()
      .filter(({ ID }) => ID !== added.id)
      .map(({ ID, peerURLs }) => ({ id: ID, peerUrls: peerURLs })),
    promote: false,
  });
  const member = fresh.member!;
  cluster.until(() => member.state.appliedIndex === leader.state.appliedIndex);
  expect(lines(fresh, installed)).toBe(1);
  expect(member.raft.status().configuration).toEqual(leader.raft.status().configuration);
  sameState(member, leader);
  cluster.clock.settle(leader.health.consistency.compare());
  expect(leader.health.consistency.mismatches).toBe(0);
});

test("[#20650] a defragmentation, a compaction and a copy for a client do not disturb an install", () => {
  const { cluster, leader, follower, node } = lagging();
  outrun(cluster, leader);
  const compaction = {
    case: "compaction",
    value: {
      $typeName: "etcdserverpb.CompactionRequest",
      revision: BigInt(leader.state.revision - 5),
      physical: true,
    },
  } as const;
  cluster.clock.settle(leader.write(compaction));
  outrun(cluster, leader, "more");
  cluster.network.heal();
  const { housekeeping } = follower.storage;
  const work: Promise<unknown>[] = [];
  cluster.until(() => {
    work.push(housekeeping.defragmentation.run());
    housekeeping.compaction.start();
    work.push(housekeeping.holdImage().then((image) => image.close(), String));
    return lines(node, installed) === 1;
  });
  cluster.until(() => follower.state.appliedIndex === leader.state.appliedIndex);
  cluster.clock.settle(Promise.all(work));
  cluster.clock.run(5_000);
  sameState(follower, leader);
  expect(cluster.clock.settle(leader.health.consistency.compare())).toBe(true);
  expect(cluster.fatal()).toEqual([]);
});

test("a snapshot older than Raft's first index is not offered again, even if the log file has its entries", () => {
  // The whole log fits into one file, so truncated entries stay on disk.
  const { cluster, leader, follower, node } = lagging({
    logSegmentBytes: 4 * 1024 ** 2,
    bounds: { checkpointPauseMs: 500 },
  });
  const write = () => {
    for (let i = 0; i < 40; i++) cluster.clock.settle(leader.write(put(`k${i}`)));
    cluster.clock.run(3_000);
  };
  write();
  cluster.network.heal();
  cluster.until(() => follower.state.appliedIndex === leader.state.appliedIndex);
  expect(lines(node, installed)).toBe(1);
  // Soon afterwards, while the first snapshot is still offered, the other follower falls behind too.
  const other = cluster.followers().find((member) => member !== follower)!;
  cluster.network.part([other.id], [leader.id, follower.id]);
  write();
  cluster.network.heal();
  cluster.until(() => other.state.appliedIndex === leader.state.appliedIndex);
  expect(lines(cluster.node(other.id), installed)).toBe(1);
  sameState(other, leader);
});

test("the leader offers no snapshot of a database in which a scrub finds damage", () => {
  const { cluster, leader } = lagging();
  outrun(cluster, leader);
  const image = cluster.clock.settle(leader.storage.housekeeping.holdImage());
  leader.storage.housekeeping.holdImage = async () => image;
  leader.state.database.run("DELETE FROM revisions WHERE sequence = 5");
  const leading = cluster.node(leader.id);
  cluster.network.heal();
  cluster.until(() => lines(leading, "could not take a snapshot for a lagging member") > 0);
  expect(lines(leading, "took a snapshot for lagging members")).toBe(0);
  expect(leader.storage.transfers.sender.sentBytes).toBe(0);
});
