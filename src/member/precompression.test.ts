import { create } from "@bufbuild/protobuf";
import { expect, spyOn, test } from "bun:test";
import { World } from "../../test/sim/world";
import { TxnRequestSchema } from "../proto/gen/etcd/rpc_pb";
import { recordValue } from "../state/mvcc/record";
import { type CompressionQueue, drain } from "../storage/jobs/compression-queue";
import { WorkerPrecompressor } from "../storage/jobs/precompressor";
import { precompress } from "./precompression";

test("the rows of a large transaction are stored as compressed by the background thread", async () => {
  const world = new World();
  const member = world.start({ compression: true });
  world.clock.run(2_000);
  const puts = Array.from({ length: 12 }, (_, i) => ({
    key: Buffer.from(`/registry/pods/${i}`),
    value: Buffer.alloc(4_000, `pod ${i} `),
  }));
  const success = puts.map((value) => ({ request: { case: "requestPut" as const, value } }));
  const write = () =>
    world.clock.settle(member.propose({ case: "txn", value: create(TxnRequestSchema, { success }) }));
  write();

  const started = Promise.withResolvers<CompressionQueue>();
  const precompressor = new WorkerPrecompressor(
    (queue) => (started.resolve(queue), { wake() {}, stop() {} }),
  );
  precompress(member.log.read(member.log.firstIndex, Infinity, Infinity), member.state, precompressor);
  drain(await started.promise, []);
  const take = spyOn(precompressor, "take");
  write();

  expect(take.mock.results.map(({ value }) => value instanceof Uint8Array)).toEqual(puts.map(() => true));
  const rows = member.state.store.rows.page(puts.length, 100);
  expect(rows.map(({ record }) => Buffer.from(recordValue(record)))).toEqual(puts.map(({ value }) => value));
});
