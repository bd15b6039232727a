import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { MemberSchema } from "../../proto/gen/etcd/rpc_pb";
import type { ManagedRecord } from "../../state/managed-record";
import { type Facts, surplusOf } from "./facts";
import { nextAction } from "./next-action";
import { resized } from "./resize";

test("scaling back up cancels a pending removal, unless it has happened and must still be recorded", () => {
  const members = ["a", "b", "c"].map((name, at) => create(MemberSchema, { ID: BigInt(at + 1), name }));
  const removing = { name: "c", memberId: "3" };
  const lists = { joins: [], departed: ["c"], repairs: [], steps: [] };
  const record: ManagedRecord = { size: 2, isPaused: false, isShrinking: true, removing, ...lists };
  expect(resized(3, { record, members }).removing).toBeUndefined();
  expect(resized(3, { record, members: members.slice(0, 2) }).removing).toEqual(removing);
});

test.each([
  [["db-0", "db-2"], true, []],
  [["db-0", "db-2"], false, ["db-2"]],
  [["db-2"], false, ["db-2"]],
])(
  "scaling to the size of %j is advised only if it removes nobody (machines: %p)",
  (names, isOutsideKubernetes, removed) => {
    const members = names.map((name, at) =>
      create(MemberSchema, { ID: BigInt(at + 1), name, peerURLs: [name] }),
    );
    const addresses = ["db-0", "db-1", "db-2"].map((name) => ({ name, peerUrl: name }));
    const lists = { joins: [], departed: [], addresses, repairs: [], steps: [] };
    const record: ManagedRecord = { size: 3, isPaused: false, isShrinking: false, ...lists };
    const facts = { self: 1n, record, members, isOutsideKubernetes } as unknown as Facts;
    expect(surplusOf({ members, record: resized(names.length, facts) }).map(({ name }) => name)).toEqual([
      ...removed,
    ]);
    expect(JSON.stringify(nextAction(facts)).includes("keelson scale")).toBe(removed.length === 0);
  },
);

test("a member is not surplus because scaling once removed another one of that name", () => {
  const members = ["a", "c"].map((name, at) => create(MemberSchema, { ID: BigInt(at + 1), name }));
  const lists = { joins: [], departed: ["c", "d"], repairs: [], steps: [] };
  const record = { size: 2, isPaused: false, isShrinking: false, ...lists };
  expect(resized(2, { record, members })).toMatchObject({ isShrinking: false, departed: ["d"] });
});
