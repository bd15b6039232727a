/** Tests downloads of snapshots that are interrupted or cross a slow link. */
import { expect, test } from "bun:test";
import { installed, lagging, lines, outrun, put, sameState } from "../../../test/sim/lagging";
import { snapshotResumeMs } from "../../base/limits";
import { SeededRng } from "../../base/rng";
import type { Member } from "../member";
import { incomingFolderName } from "./incoming-file";

const resumed = "resuming a snapshot download";
const refused = "could not install the leader's snapshot; the leader will send another";
const taken = "took a snapshot for lagging members";

/** A follower that has downloaded half of a snapshot, in small pieces. */
function halfway(seed = 1) {
  const setting = lagging({ bounds: { snapshotPieceBytes: 2_048 } }, seed);
  const { cluster, leader, follower, node } = setting;
  outrun(cluster, leader, "k", 6 * 1_024);
  cluster.network.heal();
  cluster.until(() => {
    const { doneBytes = 0, totalBytes = 0 } = follower.storage.transfers.receiver.status ?? {};
    return doneBytes > totalBytes / 2;
  });
  const { disk } = node.world;
  return {
    ...setting,
    totalBytes: follower.storage.transfers.receiver.status!.totalBytes,
    hasFile: () => disk.list("/data").includes(incomingFolderName),
    /** The failed process may still see responses and log errors. These lines are dropped. */
    crash() {
      cluster.crash(node);
      cluster.clock.run(100);
      node.world.logged.length = 0;
    },
    catchUp(member: Member, to = leader) {
      cluster.until(() => member.state.appliedIndex === to.state.appliedIndex);
      sameState(member, to);
      expect(cluster.fatal()).toEqual([]);
    },
  };
}

test("a download resumes after a power failure at any step, without using bytes that were not synced", () => {
  for (let operations = 1; operations <= 8; operations++) {
    const { cluster, leader, node, crash, totalBytes, hasFile, catchUp } = halfway(operations);
    // A machine without power does not report that its disk has failed.
    cluster.network.filter = (message) => message.kind !== "snapshot-status" || message.ok;
    node.world.disk.cutPowerAfter(operations);
    cluster.until(() => node.world.disk.isCut);
    crash();
    const again = cluster.open(node);
    catchUp(again);
    expect([lines(node, resumed), lines(node, installed), lines(cluster.node(leader.id), taken)]).toEqual([
      1, 1, 1,
    ]);
    expect(again.storage.transfers.receiver.receivedBytes).toBeLessThan(0.6 * totalBytes);
    expect(hasFile()).toBe(false);
  }
});

test("the leader keeps the snapshot and its log for a follower that is down for minutes", () => {
  const { cluster, leader, follower, node, catchUp } = halfway();
  cluster.clock.settle(follower.stop());
  outrun(cluster, leader, "later");
  catchUp(cluster.open(node));
  expect([lines(node, resumed), lines(node, installed), lines(cluster.node(leader.id), taken)]).toEqual([
    1, 1, 1,
  ]);
});

/** A follower that has installed a snapshot, but does not get the entries that were written during the transfer. */
function installedButBehind() {
  const setting = halfway();
  const { cluster, leader, follower, node } = setting;
  cluster.clock.settle(follower.stop());
  outrun(cluster, leader, "later");
  const again = cluster.open(node);
  cluster.network.filter = (message) =>
    message.kind !== "append" || message.to !== again.id || lines(node, installed) === 0;
  cluster.until(() => lines(node, installed) === 1);
  return { ...setting, again };
}

test("the leader keeps its log until a follower has the entries from the time of the transfer", () => {
  const { cluster, leader, node, again, catchUp } = installedButBehind();
  for (let second = 0; second < 20; second++) {
    cluster.clock.settle(leader.write(put("meanwhile", new Uint8Array(8_192))));
    cluster.clock.run(1_000);
  }
  expect(leader.storage.transfers.sender.keepFrom).toBe(again.state.appliedIndex);
  cluster.network.filter = () => true;
  catchUp(again);
  expect([lines(node, installed), lines(cluster.node(leader.id), taken)]).toEqual([1, 1]);
  cluster.clock.run(1_000);
  expect(leader.storage.transfers.sender.keepFrom).toBeUndefined();
});

test("the leader does not keep its log for a follower that makes no progress after a snapshot", () => {
  const { cluster, leader } = installedButBehind();
  cluster.clock.run(31_000);
  expect(leader.storage.transfers.sender.keepFrom).toBeUndefined();
});

test("a download resumes after a partition that outlasts the follower's retries", () => {
  const { cluster, follower, node, catchUp } = halfway();
  const others = cluster.running().filter((member) => member !== follower);
  cluster.network.part(
    [follower.id],
    others.map(({ id }) => id),
  );
  cluster.clock.run(20_000);
  cluster.network.heal();
  catchUp(follower);
  expect([lines(node, refused), lines(node, resumed)]).toEqual([1, 1]);
});

test("both sides abandon an interrupted download after a timeout", () => {
  const { cluster, leader, follower, node, crash, hasFile } = halfway();
  const others = cluster.running().filter((member) => member !== follower);
  cluster.network.part(
    [follower.id],
    others.map(({ id }) => id),
  );
  crash();
  cluster.open(node);
  cluster.clock.run(snapshotResumeMs - 10_000);
  expect([hasFile(), leader.storage.transfers.sender.keepFrom !== undefined]).toEqual([true, true]);
  cluster.clock.run(20_000);
  expect([hasFile(), leader.storage.transfers.sender.keepFrom]).toEqual([false, undefined]);
});

test("the leader keeps nothing for a member that was removed", () => {
  const { cluster, leader, follower, crash } = halfway();
  crash();
  cluster.clock.run(10_000);
  expect(leader.storage.transfers.sender.keepFrom).toBeGreaterThan(0);
  cluster.clock.settle(leader.membership.remove(follower.id));
  cluster.clock.run(1_000);
  expect(leader.storage.transfers.sender.keepFrom).toBeUndefined();
});

test("a file that was damaged while the member was down is refused and downloaded again", () => {
  const { cluster, node, crash, catchUp } = halfway();
  crash();
  const folder = `/data/${incomingFolderName}`;
  node.world.disk.flipBit(`${folder}/${node.world.disk.list(folder)[0]}`, 100_000, 0);
  catchUp(cluster.open(node));
  expect([lines(node, resumed), lines(node, refused), lines(node, installed)]).toEqual([1, 1, 1]);
});

test("a partial download is not resumed from another leader's snapshot", () => {
  const { cluster, leader, node, crash, hasFile, catchUp } = halfway();
  const leading = cluster.node(leader.id);
  crash();
  cluster.crash(leading);
  cluster.open(leading);
  const next = cluster.leader();
  cluster.clock.run(1_000);
  catchUp(cluster.open(node), next);
  expect([lines(node, resumed), lines(node, refused), hasFile()]).toEqual([0, 0, false]);
});

/** Transfers 4 MB. `respond` stands between the sender and the receiver. Returns the share that was sent. */
function transfer(
  respond: (
    name: string,
    bytesMax: number,
    read: (bytes: number) => Promise<Uint8Array>,
  ) => Promise<Uint8Array>,
  linkBytesPerSecond = Infinity,
): number {
  const { cluster, leader, follower, node } = lagging({ compression: true });
  // Random digits have no repetitions for the compression of rows to find, but zstd halves them.
  const rng = new SeededRng(1);
  for (let i = 0; i < 40; i++) {
    const value = new Uint8Array(100_000).map(() => rng.below(16));
    cluster.clock.settle(leader.write(put(`digits${i}`, value)));
  }
  outrun(cluster, leader);
  const { sender } = leader.storage.transfers;
  const { readPiece } = sender;
  let [linkBytes, freeAtMs] = [0, 0];
  sender.readPiece = async (from, name, offset, bytesMax) => {
    const piece = await respond(name, bytesMax, (bytes) => readPiece.call(sender, from, name, offset, bytes));
    const nowMs = cluster.clock.monotonicMs();
    linkBytes += piece.length;
    freeAtMs = Math.max(nowMs, freeAtMs) + (1_000 * piece.length) / linkBytesPerSecond;
    await new Promise<void>((resolve) => void cluster.clock.after(freeAtMs - nowMs, resolve));
    return piece;
  };
  cluster.network.heal();
  for (let seconds = 0; seconds < 120 && lines(node, installed) === 0; seconds++) cluster.clock.run(1_000);
  expect([lines(node, refused), lines(node, installed)]).toEqual([0, 1]);
  sameState(follower, leader);
  return linkBytes / follower.storage.transfers.receiver.receivedBytes;
}

test("chunks are compressed on a slow link, and none times out", () => {
  expect(transfer((_, bytesMax, read) => read(bytesMax), 50_000)).toBeLessThan(0.8);
});

test("responses that are shorter than requested are completed", () => {
  transfer((_, bytesMax, read) => read(Math.min(bytesMax, 30_000)));
});
