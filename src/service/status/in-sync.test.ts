import { expect, test } from "bun:test";
import { Cluster, peerUrl } from "../../../test/sim/cluster";
import { messageOf } from "../../base/errors";
import type { Member } from "../../member/member";
import { confirmInSync } from "./in-sync";

function outcome(cluster: Cluster, member: Member): string {
  return cluster.clock.settle(confirmInSync(member, 7_000).then(() => "ok", messageOf));
}

test("voters are in sync, also across an election, but not without a quorum", () => {
  const cluster = new Cluster(3).start();
  expect(cluster.running().map((member) => outcome(cluster, member))).toEqual(["ok", "ok", "ok"]);
  const [follower, other] = cluster.followers();
  cluster.crash(cluster.node(cluster.leader().id));
  expect(outcome(cluster, follower!)).toBe("ok");
  cluster.crash(cluster.node(other!.id));
  expect(outcome(cluster, follower!)).toBe("this member cannot reach a leader");
});

test("a restarted member is in sync only when it has applied and synced what it missed", () => {
  const cluster = new Cluster(3).start();
  const leader = cluster.leader();
  const node = cluster.node(cluster.followers()[0]!.id);
  cluster.crash(node);
  for (let count = 0; count < 20; count++) cluster.clock.settle(leader.publish([`http://m:${count}`]));
  const member = cluster.open(node);
  expect(member.raft.briefStatus().persisted).toBeLessThan(leader.state.appliedIndex);
  expect(outcome(cluster, member)).toBe("ok");
  expect(Math.min(member.state.appliedIndex, member.raft.briefStatus().persisted)).toBe(
    leader.state.appliedIndex,
  );
});

test("a member that joins is not in sync before it is a voter", () => {
  const cluster = new Cluster(3).start();
  const leader = cluster.leader();
  cluster.clock.run(6_000);
  const { id, members } = cluster.clock.settle(
    leader.membership.add({ peerUrls: [peerUrl("m4")], isLearner: true }),
  );
  const peers = members
    .filter(({ ID }) => ID !== id)
    .map(({ ID, peerURLs }) => ({ id: ID, peerUrls: peerURLs }));
  const learner = cluster.join("m4", {
    clusterId: leader.clusterId,
    memberId: id,
    name: "m4",
    members: peers,
    promote: false,
  }).member!;
  expect(outcome(cluster, learner)).toBe("this member is not a voting member");
  cluster.clock.settle(learner.ready());
  expect(outcome(cluster, learner)).toBe("this member is not a voting member");
  cluster.clock.run(6_000);
  cluster.clock.settle(leader.membership.promote(id));
  cluster.clock.run(200);
  expect(outcome(cluster, learner)).toBe("ok");
});
