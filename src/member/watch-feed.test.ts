import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { World } from "../../test/sim/world";
import {
  DeleteRangeRequestSchema,
  PutRequestSchema,
  WatchCreateRequestSchema,
} from "../proto/gen/etcd/rpc_pb";

test("the size of watch fragments follows --max-request-bytes", () => {
  const world = new World();
  const member = world.start({ requestBytesMax: 100_000 });
  for (let i = 0; i < 10; i++) {
    const value = create(PutRequestSchema, { key: Buffer.from(`a${i}`), value: Buffer.alloc(90_000) });
    world.clock.settle(member.write({ case: "put", value }));
  }
  const sizes: number[] = [];
  const range = { key: Buffer.from("a"), rangeEnd: Buffer.from("b") };
  member.hub
    .openStream({ send: ({ chunks }) => sizes.push(Buffer.concat(chunks).length) > 0 }, 0)
    .create(create(WatchCreateRequestSchema, { ...range, prevKv: true, fragment: true }));
  world.clock.settle(member.write({ case: "deleteRange", value: create(DeleteRangeRequestSchema, range) }));
  expect(sizes.map((bytes) => Math.floor(bytes / 90_000))).toEqual([0, 6, 4]);
});
