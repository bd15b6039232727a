import { drainMicrotasks } from "bun:jsc";
import { expect, spyOn, test } from "bun:test";
import { create, fromBinary } from "@bufbuild/protobuf";
import { World } from "../../../test/sim/world";
import {
  PutRequestSchema,
  RangeRequestSchema,
  RangeResponseSchema,
  TxnRequestSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { refusals, type StoreError } from "../../base/errors";
import type { Member } from "../../member/member";
import { FakeCall } from "../test-support";
import { KvService } from "./kv";

test("a range over a few large values yields to other work, and one over small values does not", async () => {
  const world = new World(1);
  const member = world.start();
  const kv = new KvService(member, { txnOpsMax: 128, requestBytesMax: 1_572_864 });
  for (let i = 0; i < 20; i++) {
    for (const [name, length] of [
      ["long", 1_000_000],
      ["short", 10],
    ] as const) {
      const value = new Uint8Array(length).fill(i);
      world.clock.settle(
        kv.put(create(PutRequestSchema, { key: Buffer.from(`${name}-${i}`), value }), new FakeCall()),
      );
    }
  }
  for (const name of ["long", "short"]) {
    // The clock advances by 5 ms at each reading, so that other work gets a turn after every slice.
    let nowMs = 0;
    const clock = spyOn(member, "monotonicMs").mockImplementation(() => (nowMs += 5));
    const yields = spyOn(member.scheduler, "nextSlice");
    const request = create(RangeRequestSchema, {
      key: Buffer.from(`${name}-`),
      rangeEnd: Buffer.from(`${name}.`),
      serializable: true,
    });
    const { chunks } = world.clock.settle(kv.range(request, new FakeCall()));
    const { kvs, count } = fromBinary(RangeResponseSchema, Buffer.concat(chunks));
    expect(kvs.map(({ value }) => value[0]).toSorted((a, b) => a! - b!)).toEqual(
      Array.from({ length: 20 }, (_, i) => i),
    );
    expect(count).toBe(20n);
    if (name === "long") expect(yields.mock.calls.length).toBeGreaterThanOrEqual(19);
    else expect(yields).not.toHaveBeenCalled();
    yields.mockRestore();
    clock.mockRestore();
  }
  world.clock.settle(member.stop());
});

/** Creates a store of 1,280 keys, which is too many for a list to be read in one slice. */
function filled(rangeBytesMax?: number): { world: World; kv: KvService; member: Member } {
  const world = new World(1);
  const member = world.start();
  const kv = new KvService(member, {
    txnOpsMax: 128,
    requestBytesMax: 1_572_864,
    ...(rangeBytesMax === undefined ? {} : { rangeBytesMax }),
  });
  for (let from = 0; from < 1_280; from += 128) {
    const success = Array.from({ length: 128 }, (_, at) => ({
      request: {
        case: "requestPut" as const,
        value: { key: Buffer.from(`k${from + at}`), value: Buffer.alloc(100) },
      },
    }));
    world.clock.settle(kv.txn(create(TxnRequestSchema, { success }), new FakeCall()));
  }
  return { world, kv, member };
}

const everything = { key: Buffer.from("k"), rangeEnd: Buffer.from("l"), serializable: true };

test("lists and transactions of disconnected callers are skipped, and do not delay the next list", () => {
  const { world, kv } = filled();
  const range = create(RangeRequestSchema, everything);
  const txn = create(TxnRequestSchema, {
    success: [{ request: { case: "requestRange", value: everything } }],
  });
  // The clock advances by 5 ms at each reading, so that other work gets a turn after every slice.
  let nowMs = 0;
  const clock = spyOn(world.clock, "monotonicMs").mockImplementation(() => (nowMs += 5));
  const outcomes: string[] = [];
  const left = Array.from({ length: 500 }, (_, at) => {
    const call = new FakeCall();
    const answer: Promise<unknown> = at % 2 === 0 ? kv.range(range, call) : kv.txn(txn, call);
    answer.then(
      () => outcomes.push("answered"),
      (error: unknown) => outcomes.push(String(error)),
    );
    return call;
  });
  for (const call of left) call.cancel();
  const yields = spyOn(world.clock, "defer");
  const { chunks } = world.clock.settle(kv.range(range, new FakeCall()));
  expect(fromBinary(RangeResponseSchema, Buffer.concat(chunks)).count).toBe(1_280n);
  expect(yields.mock.calls.length).toBeLessThan(50);
  expect(new Set(outcomes)).toEqual(new Set([`StoreError: ${refusals.canceled.text}`]));
  expect(outcomes.length).toBe(500);
  clock.mockRestore();
});

test("[E17] a queued list is authorized with the permissions in effect when it runs", () => {
  const { world, kv, member } = filled();
  const txn = create(TxnRequestSchema, {
    success: [{ request: { case: "requestRange", value: everything } }],
  });
  let nowMs = 0;
  const clock = spyOn(world.clock, "monotonicMs").mockImplementation(() => (nowMs += 5));
  const lists = Array.from({ length: 8 }, (_, at) =>
    at % 2 === 0
      ? kv.range(create(RangeRequestSchema, everything), new FakeCall())
      : kv.txn(txn, new FakeCall()),
  );
  const outcomes = Promise.all(
    lists.map((list) =>
      list.then(
        () => "answered",
        (error: unknown) => (error as StoreError).refusal,
      ),
    ),
  );
  drainMicrotasks();
  member.state.auth.enabled = true;
  expect(world.clock.settle(outcomes)).toEqual([
    ...Array<string>(4).fill("answered"),
    ...Array<string>(4).fill("userEmpty"),
  ]);
  clock.mockRestore();
});

test("concurrent large ranges share a memory limit, and a single one is exempt", async () => {
  const { world, kv } = filled(100_000);
  const range = create(RangeRequestSchema, everything);
  // Again the clock advances at each reading, so that the two ranges take turns.
  let nowMs = 0;
  const clock = spyOn(world.clock, "monotonicMs").mockImplementation(() => (nowMs += 5));
  const both = [0, 1].map(() => kv.range(range, new FakeCall()));
  const outcomes = world.clock.settle(Promise.allSettled(both));
  expect(outcomes.map(({ status }) => status).sort()).toEqual(["fulfilled", "rejected"]);
  expect(outcomes.find(({ status }) => status === "rejected")).toMatchObject({
    reason: { message: refusals.overloaded.text },
  });
  const { chunks } = world.clock.settle(kv.range(range, new FakeCall()));
  expect(Buffer.concat(chunks).length).toBeGreaterThan(100_000);
  clock.mockRestore();
});

test("gets of a large value that were confirmed together run in turns, in order, skipping cancelled ones", () => {
  const world = new World(1);
  const member = world.start();
  const kv = new KvService(member, { txnOpsMax: 128, requestBytesMax: 1_572_864 });
  const key = Buffer.from("long");
  world.clock.settle(
    kv.put(create(PutRequestSchema, { key, value: new Uint8Array(1_000_000) }), new FakeCall()),
  );
  const turns = spyOn(member, "yield");
  const answered: number[] = [];
  const calls = Array.from({ length: 30 }, () => new FakeCall());
  const outcomes = calls.map(async (call, at) => {
    await kv.range(create(RangeRequestSchema, { key }), call);
    answered.push(at);
    if (at === 0) calls[20]!.cancel();
  });
  const settled = world.clock.settle(Promise.allSettled(outcomes));
  expect(answered).toEqual(
    calls
      .keys()
      .toArray()
      .filter((at) => at !== 20),
  );
  expect(settled[20]).toMatchObject({ reason: { message: refusals.canceled.text } });
  // Every three reads exceed the 2 MiB that one turn may read.
  expect(turns.mock.calls.length).toBe(9);
  world.clock.settle(member.stop());
});

test("concurrent lists of large values run in turns, and cancelled ones read nothing", () => {
  const world = new World(1);
  const member = world.start();
  const kv = new KvService(member, { txnOpsMax: 128, requestBytesMax: 1_572_864 });
  for (let i = 0; i < 6; i++) {
    const value = new Uint8Array(1_000_000);
    world.clock.settle(
      kv.put(create(PutRequestSchema, { key: Buffer.from(`k${i}`), value }), new FakeCall()),
    );
  }
  const reads = spyOn(member.state.keys, "rangeSliced");
  const request = create(RangeRequestSchema, { ...everything, serializable: false });
  const calls = Array.from({ length: 50 }, () => new FakeCall());
  const outcomes = Promise.allSettled(calls.map((call) => kv.range(request, call)));
  for (const call of calls.slice(0, 20)) call.cancel();
  // The other callers cancel while they wait for their turn.
  reads.mockImplementationOnce((asked) => {
    reads.mockRestore();
    for (const call of calls) call.cancel();
    return member.state.keys.rangeSliced(asked);
  });
  const settled = world.clock.settle(outcomes);
  expect(settled.every(({ status }) => status === "rejected")).toBe(true);
  world.clock.settle(member.stop());
});
