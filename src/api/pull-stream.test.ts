import { expect, test } from "bun:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { WatchResponseSchema } from "../proto/gen/etcd/rpc_pb";
import { EncodedMessage } from "../proto/encoded-message";
import { MemoryBudget } from "./memory-budget";
import { ownCall } from "./plain-call";
import { PullStream } from "./pull-stream";
import { StreamMemory } from "./stream-memory";

const turn = () => new Promise((resolve) => setImmediate(resolve));

test("all senders that wait for a slow reader continue when it reads again", async () => {
  const stream = new PullStream(WatchResponseSchema, []);
  while (stream.send(create(WatchResponseSchema)));
  let continued = 0;
  for (let i = 0; i < 2; i++) void stream.drained().then(() => continued++);
  await turn();
  expect(continued).toBe(0);
  await stream.next();
  await turn();
  expect(continued).toBe(2);
});

test("a stream waits for the memory of other streams' messages, until these are written or closed", async () => {
  const budget = new MemoryBudget(6 * 1024 ** 2);
  const response = create(WatchResponseSchema, { cancelReason: "x".repeat(1_000_000) });
  const message = new EncodedMessage([toBinary(WatchResponseSchema, response)]);
  const streams = [1, 2, 3, 4].map(
    () => new PullStream(WatchResponseSchema, [], true, new StreamMemory(budget, ownCall)),
  );
  const sent: number[] = [];
  for (const [at, stream] of streams.entries()) {
    const send = () => (stream.send(message), sent.push(at));
    if (stream.hasMemoryFor(1_000_000)) send();
    else void stream.drained().then(() => stream.hasMemoryFor(1_000_000) && send());
  }
  await streams[0]!.next();
  await turn();
  expect(sent).toEqual([0]);
  streams[0]!.poll();
  await turn();
  expect(sent).toEqual([0, 1]);
  for (const stream of streams) stream.close();
  await turn();
  expect(budget.reservedBytes).toBe(0);
});
