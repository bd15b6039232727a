/** When a member compresses its log. The format is tested in `storage/wal`. */
import { create } from "@bufbuild/protobuf";
import { expect, test } from "bun:test";
import { World } from "../../test/sim/world";
import { PutRequestSchema } from "../proto/gen/etcd/rpc_pb";
import type { Member } from "./member";
import type { WorkObserver } from "./work-observer";

const valueBytes = 1_000_000;

function put(world: World, member: Member): void {
  const value = create(PutRequestSchema, {
    key: Uint8Array.of(1),
    value: new Uint8Array(valueBytes).fill(7),
  });
  world.clock.settle(member.propose({ case: "put", value }));
}

test.each([true, false])("the log is compressed if compression is on: %p", (compression) => {
  const world = new World();
  const member = world.start({ compression });
  world.clock.run(2_000);
  put(world, member);
  expect(member.log.sizeBytes < valueBytes).toBe(compression);
});

test("checkpoints follow the uncompressed size of the log", () => {
  const world = new World();
  let checkpoints = 0;
  const observer = new Proxy({} as WorkObserver, {
    get: (_, name) => () => void (checkpoints += name === "checkpointEnded" ? 1 : 0),
  });
  const member = world.start({ compression: true, observer });
  world.clock.run(2_000);
  const before = checkpoints;
  for (let i = 0; i < 9; i++) put(world, member);
  world.clock.run(500);
  expect(member.log.sizeBytes).toBeLessThan(valueBytes);
  expect(checkpoints - before).toBe(1);
});
