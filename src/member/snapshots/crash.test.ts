/**
 * Tests power failures at every step of an installation: receiving, committing, replacing the state and
 * removing the old one. The member then starts again.
 */
import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { byLevel } from "../../../test/tools/level";
import { slowTest } from "../../../test/tools/slow-test";
import { everything, installed, lagging, lines, outrun, put, sameState } from "../../../test/sim/lagging";
import { memberDefaults } from "../../../test/sim/world";
import { RangeRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import type { Member } from "../member";

/**
 * Checks that the member's data is what the leader had at the same revision, so it is either the old
 * state or the new one, but no mix.
 */
function holdsAPast(member: Member, leader: Member): void {
  const { revision } = member.state;
  const at = create(RangeRequestSchema, { ...everything, revision: BigInt(revision) });
  const held = member.state.keys.range(at);
  expect({ ...leader.state.keys.range(at), revision }).toEqual({ ...held, revision });
}

/** The logs are truncated early, because simulating an idle minute costs more than the installation. */
const bounds = { ...memberDefaults.bounds, checkpointPauseMs: 2_000 };

/**
 * Runs one installation in which the power fails after this many disk operations. Returns false if
 * the installation ended before.
 */
function cutAfter(operations: number, seed: number): boolean {
  const { cluster, leader, follower, node } = lagging({ bounds }, seed);
  outrun(cluster, leader, "k", 12 * 1_024, 2 * bounds.checkpointPauseMs);
  cluster.clock.settle(leader.write(put("last")));
  const { disk } = node.world;
  cluster.network.heal();
  cluster.until(() => follower.storage.transfers.receiver.status !== undefined);
  disk.cutPowerAfter(operations);
  // Waits for the installation and for the removal of the old state.
  for (let waited = 0; !disk.isCut && waited < 200; waited++) cluster.clock.run(5);
  if (!disk.isCut) {
    expect(lines(node, installed)).toBe(1);
    return false;
  }
  cluster.crash(node);
  const again = cluster.open(node);
  holdsAPast(again, leader);
  const { lastIndex } = again.raft.status();
  expect(lastIndex).toBeGreaterThanOrEqual(again.state.appliedIndex);
  cluster.until(() => again.state.appliedIndex === leader.state.appliedIndex);
  sameState(again, leader);
  const { revision } = cluster.clock.settle(again.write(put("after")));
  expect(revision).toBe(leader.state.revision);
  cluster.clock.run(1_000);
  const left = disk.list("/data").filter((name) => name.startsWith("state"));
  expect(left.length).toBe(1);
  return true;
}

test("[P1] after a power failure at any point of an install, the member has the old or the new state", () => {
  const stride = byLevel({ quick: 12, ci: 1 });
  for (let seed = 1; seed <= byLevel({ quick: 1, ci: 2, full: 5 }); seed++) {
    let operations = 1;
    while (cutAfter(operations, seed * 1_000 + operations)) operations += stride;
    // There must be at least this many disk operations: receiving, renaming, writing the
    // record and removing the old state.
    expect(operations).toBeGreaterThan(15);
  }
});

test("[P1] a snapshot is neither applied nor acknowledged before its record is durable", () => {
  const { cluster, leader, follower, node } = lagging();
  outrun(cluster, leader);
  const before = follower.state.appliedIndex;
  const acknowledged: number[] = [];
  cluster.network.filter = (message) => {
    if (message.kind === "append-answer" && message.from === follower.id && message.accepted) {
      acknowledged.push(message.index);
    }
    return true;
  };
  cluster.network.heal();
  cluster.until(() => follower.storage.transfers.receiver.status?.stage === "verifying");
  const release = node.world.holdSyncs();
  cluster.clock.run(3_000);
  expect(follower.storage.transfers.receiver.status?.stage).toBe("committing");
  expect(follower.state.appliedIndex).toBe(before);
  expect(acknowledged.filter((index) => index > before)).toEqual([]);
  release();
  cluster.until(() => follower.state.appliedIndex === leader.state.appliedIndex);
  sameState(follower, leader);
});

slowTest("a member stopped during an install restarts with its old state and catches up", () => {
  for (const stage of ["fetching", "verifying", "reading", "committing"] as const) {
    const { cluster, leader, follower, node } = lagging();
    outrun(cluster, leader, "k", 12 * 1_024);
    cluster.network.heal();
    const release = stage === "committing" ? holdAtCommit() : () => {};
    cluster.until(() => {
      const { status } = follower.storage.transfers.receiver;
      // Loading a small state takes no virtual time, so this stage may be over already.
      return status?.stage === stage || (stage === "reading" && lines(node, installed) === 1);
    });
    const stopped = follower.stop();
    release();
    cluster.clock.settle(stopped);
    const again = cluster.open(node);
    holdsAPast(again, leader);
    cluster.until(() => again.state.appliedIndex === leader.state.appliedIndex);
    sameState(again, leader);
    expect(cluster.fatal()).toEqual([]);

    function holdAtCommit(): () => void {
      cluster.until(() => follower.storage.transfers.receiver.status?.stage === "verifying");
      return node.world.holdSyncs();
    }
  }
});
