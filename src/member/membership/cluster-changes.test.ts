import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { MemberSchema } from "../../proto/gen/etcd/rpc_pb";
import { ClusterChanges } from "./cluster-changes";

const member = (id: number, peerUrl = `http://m${id}:2380`, isLearner = false) =>
  create(MemberSchema, { ID: BigInt(id), peerURLs: [peerUrl], isLearner });

test("each leader or membership change is logged once, and nothing is logged otherwise", () => {
  const lines: string[] = [];
  const changes = new ClusterChanges(1n, [member(1)], (level, message, fields) => {
    lines.push(`${level} ${message} ${Object.values(fields ?? {}).join(" ")}`);
  });
  const told = () => lines.splice(0);
  changes.leader(0n, 1);
  changes.members([member(1)]);
  expect(told()).toEqual([]);
  changes.leader(1n, 2);
  changes.leader(1n, 2);
  changes.leader(0n, 3);
  changes.leader(10n, 3);
  expect(told()).toEqual([
    "info this member leads the cluster 2",
    "warn lost contact with the leader 1 3",
    "info another member was elected leader a 3",
  ]);
  changes.members([member(1), member(2, "http://m2:2380", true)]);
  changes.members([member(1), member(2)]);
  changes.members([member(1), member(2, "http://m2:3380")]);
  changes.members([member(1), member(2, "http://m2:3380")]);
  changes.members([member(2, "http://m2:3380")]);
  expect(told()).toEqual([
    "info a member was added 2 http://m2:2380 true",
    "info a learner was promoted 2 http://m2:2380 false",
    "info a member's peer URLs were updated 2 http://m2:3380 false",
    "info a member was removed 1",
  ]);
});

test("a transfer warns only if its election fails", () => {
  const warnings: string[] = [];
  const changes = new ClusterChanges(1n, [], (level, message) => {
    if (level === "warn") warnings.push(message);
  });
  changes.leader(2n, 2);
  changes.leader(0n, 3, true);
  changes.leader(3n, 3);
  changes.leader(0n, 4, true);
  expect(warnings).toEqual([]);
  changes.leader(0n, 4);
  expect(warnings).toEqual(["lost contact with the leader"]);
});
