import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { MemberSchema } from "../../proto/gen/etcd/rpc_pb";
import type { Join, ManagedRecord } from "../../state/managed-record";
import type { Facts } from "./facts";
import { nextAction } from "./next-action";

test("shrinking removes a surplus learner first, because its join blocks the repair of the member that stays", () => {
  const members = ["m0", "m1", "m2", "m3"].map((name, at) =>
    create(MemberSchema, {
      ID: BigInt(at + 1),
      name,
      peerURLs: [`http://${name}:2380`],
      isLearner: name === "m3",
    }),
  );
  const join: Join = {
    name: "m3",
    peerUrls: ["http://m3:2380"],
    memberId: "4",
    isRepair: false,
    reason: "",
    sinceMs: 0,
    isAdded: true,
    isSuspended: false,
  };
  const addresses = members.map(({ name, peerURLs }) => ({ name, peerUrl: peerURLs[0]! }));
  const lists = { joins: [join], departed: [], addresses, repairs: [], steps: [] };
  const record: ManagedRecord = { size: 1, isPaused: false, isShrinking: true, ...lists };
  const isUp = (id: bigint) => id !== 1n;
  const facts: Facts = {
    self: 3n,
    record,
    members,
    featureLevel: 9,
    nowMs: 0,
    isRemoved: () => false,
    isConnected: isUp,
    quorumProblem: () => "m0 is unreachable",
    isInSync: isUp,
    silentMs: () => 0,
    stalledMs: () => 0,
  };
  const removing = { name: "m3", memberId: "4" };
  expect(nextAction(facts)).toMatchObject({ kind: "update", record: { removing, departed: ["m3"] } });
  expect(nextAction({ ...facts, record: { ...record, removing } })).toEqual({
    kind: "change",
    change: { type: "remove", id: 4n },
  });
  const disconnected = { ...facts, isConnected: () => false, isInSync: () => false };
  expect(nextAction({ ...disconnected, record: { ...record, size: 4, isShrinking: false } })).toMatchObject({
    waiting: { message: "the learner m3 is not connected" },
  });
});
