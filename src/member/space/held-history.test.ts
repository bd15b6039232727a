import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { World } from "../../../test/sim/world";
import { CompactionRequestSchema, PutRequestSchema } from "../../proto/gen/etcd/rpc_pb";

const quotaBytes = 1_000_000;

function start() {
  const world = new World();
  const member = world.start({ quotaBytes });
  /** Each round writes 1 % of the quota, and compacts. */
  function write(rounds: number, keyOf = (_at: number) => "key"): void {
    for (let at = 0; at < rounds; at++) {
      const put = create(PutRequestSchema, { key: Buffer.from(keyOf(at)), value: new Uint8Array(10_000) });
      world.clock.settle(member.write({ case: "put", value: put }));
      const value = create(CompactionRequestSchema, { revision: BigInt(member.state.revision) });
      world.clock.settle(member.write({ case: "compaction", value }));
      world.clock.run(110);
    }
  }
  write(40, (at) => `kept-${at}`);
  return { world, member, write, pin: member.state.keys.pin(member.state.revision) };
}

test("history that a reader holds does not count against the quota, before or after its release", () => {
  const { world, member, write, pin } = start();
  write(10);
  expect(member.space.held.isUrgent).toBe(false);
  write(70);
  expect([member.state.fileBytes > quotaBytes, member.space.held.isUrgent]).toEqual([true, true]);
  pin.release();
  write(100);
  world.clock.run(5_000);
  expect([member.space.held.bytes, member.space.held.isUrgent, member.space.quotaRefusals]).toEqual([
    0,
    false,
    0,
  ]);
});

test("keys that are written meanwhile count again after the compaction", () => {
  const { world, member, write, pin } = start();
  write(80, (at) => `new-${at}`);
  pin.release();
  world.clock.run(5_000);
  expect(member.space.usedBytes).toBeGreaterThan(quotaBytes);
  expect(() => write(1)).toThrow("database space exceeded");
});

test("a reader cannot disable the quota", () => {
  const { member, write } = start();
  expect(() => write(300)).toThrow("database space exceeded");
  expect(member.space.held.isAtLimit).toBe(true);
  expect(member.state.fileBytes).toBeLessThan(2.2 * quotaBytes);
});
