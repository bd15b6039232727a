/** Rule 1 in `service/setup/README.md`: a file takes effect when a majority of the voters run with it. */
import { expect, test } from "bun:test";
import { peerUrl } from "../../../../test/sim/cluster";
import { isPassword } from "../../auth/passwords";
import { setupWith } from "../test-support";
import { AgreedRecord } from "./agreed";
import {
  applied,
  expectCluster,
  expectInEffect,
  expectStatus,
  rollOut,
  startedWith,
  threeWith,
} from "./test-support";
import { voteMethods } from "./votes";

const [one, two, three] = [setupWith("one"), setupWith("two"), setupWith("three")];
const waits = "warning: This member's setup file is not in effect";

test("three members apply the file once", async () => {
  const [scene] = await threeWith(one);
  await expectCluster(scene, one);
  expect(scene.member.state.auth.revision).toBe(2n);
  expect(scene.audited.filter(({ detail }) => detail!.startsWith("create user"))).toHaveLength(2);
});

test("a file takes effect when a majority runs with it, and so does its rollback", async () => {
  const [scene, m1, m2, m3] = await threeWith(one);
  const before = scene.versions;
  await scene.restart(m2, two);
  await expectStatus(scene, m2, `${waits}: 2 of 3 voting members must agree, but m1 and m3 differ`);
  await expectStatus(scene, m1, applied);
  expect(scene.versions).toBe(before);

  await scene.restart(m3, two);
  for (const node of [m2, m3]) await expectStatus(scene, node, applied);
  await expectStatus(scene, m1, waits);
  await expectCluster(scene, two);

  await scene.restart(m3, one);
  await expectStatus(scene, m2, waits);
  await expectStatus(scene, m1, applied);
  await expectCluster(scene, one);
});

test("the majority does not need the leader", async () => {
  const [scene] = await threeWith(one);
  const leader = scene.cluster.leader();
  for (const { id } of scene.cluster.followers()) await scene.restart(scene.cluster.node(id), two);
  await expectStatus(scene, scene.cluster.node(leader.id), waits);
  expect(scene.cluster.leader()).toBe(leader);
  await expectCluster(scene, two);
});

test("an abandoned edit on a stopped member changes nothing when that member starts", async () => {
  const [scene, m1, m2, m3] = await threeWith(one);
  scene.cluster.crash(m3);
  for (const file of [two, one]) {
    for (const node of [m1, m2]) await scene.restart(node, file);
    await expectInEffect(scene);
  }
  const before = scene.versions;
  for (const file of [two, three]) {
    await scene.restart(m3, file);
    await expectStatus(scene, m3, waits);
  }
  expect(scene.versions).toBe(before);
  await expectCluster(scene, one);
});

test("members with another file, with none, or that are down do not count", async () => {
  const [scene, m1, m2, m3] = await threeWith(one);
  const before = scene.versions;
  await scene.restart(m1, two);
  await scene.restart(m2, three);
  await scene.restart(m3, undefined);
  await expectStatus(scene, m2, "m1 and m3 differ or are unreachable");
  scene.cluster.crash(m3);
  await scene.restart(m1, two);
  await expectStatus(scene, m1, "m2 and m3 differ or are unreachable");
  expect(scene.versions).toBe(before);
});

test("a learner has no vote", async () => {
  const scene = await startedWith(one);
  const { cluster, member: voter } = scene;
  const added = voter.membership.add({ peerUrls: [peerUrl("m2")], isLearner: true });
  const { id: memberId } = cluster.clock.settle(added);
  const members = [{ id: voter.id, peerUrls: [peerUrl("m1")] }];
  const learner = cluster.join("m2", {
    clusterId: voter.clusterId,
    memberId,
    name: "m2",
    members,
    promote: false,
  });
  await scene.settle(learner.member!.ready().then(() => scene.start(learner.member!, two)));
  await expectStatus(scene, learner, `${waits}: 1 of 1 voting member must agree, but m1 differs`);
  await expectCluster(scene, one);
  await scene.restart(cluster.nodes[0]!, three);
  await expectStatus(scene, cluster.nodes[0]!, applied);
  await expectCluster(scene, three);
});

test("restarts with the agreed file write nothing", async () => {
  const [scene] = await threeWith(one);
  await scene.apply(setupWith("manual", { roles: [{ name: "web" }] }));
  const before = scene.versions;
  await rollOut(scene, one);
  expect(scene.versions).toBe(before);
});

test("neither a vote nor the record has a password or a fast hash of it", async () => {
  const [scene, m1, m2] = await threeWith(setupWith("root's secret"));
  const vote = await scene.settle(m1.member!.calls.call(m2.member!.id, voteMethods.file, undefined));
  expect(vote).toEqual({ hash: expect.stringMatching(/^\$2[ab]\$04\$/) });
  const agreed = new AgreedRecord(scene.member.state.namedRecords, "file").value!;
  expect(JSON.stringify(agreed)).not.toMatch(/secret|web's/);
  expect(await isPassword("root's secret", Buffer.from(agreed.file.users![0]!.password!))).toBe(true);
});
