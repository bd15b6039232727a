import { expect, test } from "bun:test";
import { create } from "@bufbuild/protobuf";
import { WatchResponseSchema } from "../proto/gen/etcd/rpc_pb";
import { PullStream } from "./pull-stream";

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
