import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { MemberSchema } from "../../proto/gen/etcd/rpc_pb";
import type { ManagedRecord } from "../../state/managed-record";
import { resized } from "./resize";

test("scaling back up cancels a pending removal, unless it has happened and must still be recorded", () => {
  const members = ["a", "b", "c"].map((name, at) => create(MemberSchema, { ID: BigInt(at + 1), name }));
  const removing = { name: "c", memberId: "3" };
  const lists = { joins: [], departed: ["c"], repairs: [], steps: [] };
  const record: ManagedRecord = { size: 2, isPaused: false, isShrinking: true, removing, ...lists };
  expect(resized(3, { record, members }).removing).toBeUndefined();
  expect(resized(3, { record, members: members.slice(0, 2) }).removing).toEqual(removing);
});
