import { expect, spyOn, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { Cluster, type Node } from "../../../test/sim/cluster";
import { put } from "../../../test/sim/lagging";
import { World } from "../../../test/sim/world";
import { decodeAnswer } from "../../api/call";
import { refuse } from "../../base/errors";
import { newestLevel } from "../../base/feature-level";
import type { Member } from "../../member/member";
import { type TxnRequest, TxnRequestSchema, TxnResponseSchema } from "../../proto/gen/etcd/rpc_pb";
import { rangeOf } from "../../state/test-support";
import { FakeCall } from "../test-support";
import { KvService } from "./kv";
import { LargeResponses } from "./large-responses";

const mebibyte = 1024 ** 2;
const serviceOf = (member: Member, more = {}) =>
  new KvService(member, { txnOpsMax: 128, requestBytesMax: 1_572_864, ...more });

/** A put of the key "mark", followed by `ranges` reads of /a/. */
function amplifier(ranges: number): TxnRequest {
  const get = { request: { case: "requestRange", value: rangeOf("/a/", "/a0") } } as const;
  const mark = { request: { case: "requestPut", value: put("mark").value } } as const;
  return create(TxnRequestSchema, { success: [mark, ...Array.from({ length: ranges }, () => get)] });
}

function filledCluster() {
  const cluster = new Cluster(3, 1).start();
  cluster.until(() => cluster.running().every(({ state }) => state.featureLevel === newestLevel));
  const [asked, other] = cluster.followers() as [Member, Member];
  for (let at = 0; at < 3; at++) cluster.clock.settle(asked.write(put(`/a/${at}`, new Uint8Array(mebibyte))));
  const marked = () => {
    cluster.clock.run(1_000);
    return cluster.running().map(({ state }) => state.keys.range(rangeOf("mark")).count);
  };
  const send = (ranges: number) =>
    cluster.clock.settle(serviceOf(asked).txn(amplifier(ranges), new FakeCall()));
  return { other, marked, send };
}

test("all members refuse an oversized transaction, and only the client's member builds a response", () => {
  const { other, marked, send } = filledCluster();
  expect(() => send(127)).toThrow("response is too large");
  expect(marked()).toEqual([0, 0, 0]);
  const reads = spyOn(other.state.store.rows, "readSome");
  const { responses } = decodeAnswer(TxnResponseSchema, send(2));
  expect(responses[2]!.response.value).toMatchObject({ count: 3n, kvs: { length: 3 } });
  expect(marked()).toEqual([1, 1, 1]);
  expect(reads).not.toHaveBeenCalled();
});

/** The asked member builds responses of up to 4 MiB, and the others of any size. The three keys have 1 MiB each. */
function unequalCluster() {
  const cluster = new Cluster(3, 1);
  const [small] = cluster.nodes as [Node];
  Object.assign(small.options, { builtTxnBytesMax: 4 * mebibyte });
  cluster.start().until(() => cluster.running().every(({ state }) => state.featureLevel === newestLevel));
  const [asked, other] = cluster.running() as [Member, Member];
  for (let at = 0; at < 3; at++) cluster.clock.settle(asked.write(put(`/a/${at}`, new Uint8Array(mebibyte))));
  const marked = () => {
    cluster.clock.run(1_000);
    return cluster.running().map(({ state }) => state.keys.range(rangeOf("mark")).count);
  };
  return { cluster, asked, other, marked };
}

test("a write that exceeds one member's memory is refused there, and works on another", () => {
  const { cluster, asked, other, marked } = unequalCluster();
  const send = (member: Member, request: TxnRequest) =>
    cluster.clock.settle(serviceOf(member).txn(request, new FakeCall()));
  expect(() => send(asked, amplifier(2))).toThrow("a tenth of the member's memory): split the request");
  // Only the branch that runs counts.
  send(asked, { ...amplifier(0), success: [], failure: amplifier(2).success });
  expect(marked()).toEqual([0, 0, 0]);
  send(other, amplifier(2));
  expect(marked()).toEqual([1, 1, 1]);
});

test("a response that outgrows the memory after its check is dropped, and all members still agree", () => {
  const { cluster, asked, marked } = unequalCluster();
  const propose = (value: TxnRequest) => () => cluster.clock.settle(asked.write({ case: "txn", value }));
  const { success } = amplifier(2);
  // The digest covers the branch of a transaction that writes nothing.
  expect(propose({ ...amplifier(0), success: success.slice(1) })).toThrow("the request was applied");
  expect(propose(amplifier(2))).toThrow("the request was applied");
  expect(marked()).toEqual([1, 1, 1]);
  const digests = cluster.running().map(({ state }) => state.digest);
  expect(digests[0]).toBeDefined();
  expect(digests).toEqual([digests[0], digests[0], digests[0]]);
});

test("a member with little memory builds fewer responses at a time", () => {
  const large = new LargeResponses({ builtBytesMax: 64 * mebibyte });
  let started = 0;
  for (let at = 0; at < 16; at++)
    void large.admit(16 * mebibyte, new FakeCall(), () => (started++, Promise.withResolvers().promise));
  expect(started).toBe(2);
});

test("large requests take turns, and are refused up front while responses are unread", async () => {
  const large = new LargeResponses({ unreadBytesMax: mebibyte });
  const { promise: held, resolve: release } = Promise.withResolvers<void>();
  const started: number[] = [];
  const run = (bytes: number, call = new FakeCall()) =>
    large.admit(bytes, call, () => (started.push(bytes), held));
  const running = [run(100 * mebibyte), run(200 * mebibyte), run(5)];
  expect(started).toEqual([100 * mebibyte, 5]);
  release();
  await Promise.all(running);
  await large.whileUnread(2 * mebibyte, undefined, async () => {
    await expect(run(3 * mebibyte)).rejects.toThrow("too many requests");
    await run(6);
  });
  const crowded = Object.assign(new FakeCall(), {
    refuseBesideUnread() {
      throw refuse("overloaded");
    },
  });
  await expect(run(3 * mebibyte, crowded)).rejects.toThrow("too many requests");
  expect(started).toEqual([100 * mebibyte, 5, 200 * mebibyte, 6]);
});

test("a single range may not fill the memory, not even with the values that it sorts", () => {
  const world = new World(1);
  const member = world.start();
  const kv = serviceOf(member, { loneRangeBytesMax: 5 * mebibyte });
  for (let at = 0; at < 8; at++) world.clock.settle(member.write(put(`/a/${at}`, new Uint8Array(mebibyte))));
  const read = (options: Parameters<typeof rangeOf>[2]) => () =>
    world.clock.settle(kv.range(rangeOf("/a/", "/a0", options), new FakeCall()));
  expect(read({})).toThrow("half of the member's memory");
  expect(read({ sortTarget: 4, sortOrder: 1, limit: 1n })).toThrow("half of the member's memory");
  expect(read({ limit: 4n })).not.toThrow();
  world.clock.settle(member.stop());
});
