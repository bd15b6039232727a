import { afterAll, beforeAll, expect, test } from "bun:test";
import { create, fromBinary, toBinary } from "@bufbuild/protobuf";
import * as grpc from "@grpc/grpc-js";
import { gunzipSync, gzipSync } from "node:zlib";
import {
  type RangeRequest,
  RangeRequestSchema,
  RangeResponseSchema,
  type WatchRequestSchema,
  WatchRequestSchema as WatchRequestDesc,
  WatchResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { FakeCall } from "../../service/test-support";
import { type ServerStream } from "../../api/call";
import { EncodedMessage } from "../../proto/encoded-message";
import { bindMethods } from "../../api/methods";
import { compressedFlag, prefixBytes } from "./frames";
import { Gzip } from "./gzip";
import { grpcHeaders, message, raw, type Running, session, start } from "./test-support";

const rangePath = "/etcdserverpb.KV/Range";
const watchPath = "/etcdserverpb.Watch/Watch";
const messageBytesMax = 2_097_152;

/** Answers with the length of the request's key and with as many bytes. */
const methods = bindMethods({
  kv: {
    range: ({ key }: RangeRequest) =>
      new EncodedMessage([
        toBinary(
          RangeResponseSchema,
          create(RangeResponseSchema, { count: BigInt(key.length), kvs: [{ value: key }] }),
        ),
      ]),
  },
  watch: {
    async watch(stream: ServerStream<typeof WatchRequestSchema, typeof WatchResponseSchema>) {
      for await (const { requestUnion } of stream.requests) {
        const { length } = requestUnion.case === "createRequest" ? requestUnion.value.key : new Uint8Array();
        const cancelReason = "x".repeat(length);
        stream.send(create(WatchResponseSchema, { watchId: BigInt(length), cancelReason }));
      }
    },
  },
});

let running: Running;
beforeAll(async () => {
  running = await start({ methods });
});
afterAll(() => running.close());

function rangeOf(bytes: number): Uint8Array {
  return toBinary(RangeRequestSchema, create(RangeRequestSchema, { key: Buffer.alloc(bytes, "k") }));
}

function compressed(bytes: Uint8Array): Buffer {
  const body = gzipSync(bytes);
  const framed = message(body);
  framed[0] = compressedFlag;
  return framed;
}

test("a client library that compresses everything gets compressed responses, in order", async () => {
  const client = new grpc.Client(`127.0.0.1:${running.port}`, grpc.credentials.createInsecure(), {
    "grpc.default_compression_algorithm": grpc.compressionAlgorithms.gzip,
    "grpc.max_receive_message_length": -1,
  });
  const identity = (bytes: Buffer): Buffer => bytes;
  for (const bytes of [1, 3_000, 70_000, 1_500_000]) {
    const answer = await new Promise<Buffer>((resolve, reject) =>
      client.makeUnaryRequest(rangePath, identity, identity, Buffer.from(rangeOf(bytes)), (error, body) =>
        error === null ? resolve(body!) : reject(error),
      ),
    );
    const { count, kvs } = fromBinary(RangeResponseSchema, answer);
    expect([count, kvs[0]!.value.length]).toEqual([BigInt(bytes), bytes]);
  }
  // Large messages take longer to compress and decompress than the small ones after them.
  const sizes = [900_000, 1, 200_000, 5, 0, 1_200_000, 7, 9];
  const stream = client.makeBidiStreamRequest(watchPath, identity, identity);
  const answers: number[] = [];
  stream.on("data", (body: Buffer) => {
    const { watchId, cancelReason } = fromBinary(WatchResponseSchema, body);
    expect(cancelReason.length).toBe(Number(watchId));
    answers.push(Number(watchId));
  });
  const status = new Promise<grpc.StatusObject>((resolve) => stream.on("status", resolve));
  for (const size of sizes) {
    const value = { key: Buffer.alloc(size, "k") };
    const request = create(WatchRequestDesc, { requestUnion: { case: "createRequest", value } });
    stream.write(Buffer.from(toBinary(WatchRequestDesc, request)));
  }
  stream.end();
  expect((await status).code).toBe(0);
  expect(answers).toEqual(sizes);
  client.close();
});

test("a response is compressed if the request allows it, unless the client does not accept gzip", async () => {
  const http2 = session(running.url);
  const gzip = { "grpc-encoding": "gzip" };
  const cases: readonly [headers: Record<string, string>, body: Buffer, answeredCompressed: boolean][] = [
    [gzip, compressed(rangeOf(10)), true],
    [gzip, message(rangeOf(10)), true],
    [{ ...gzip, "grpc-accept-encoding": "identity, deflate,gzip" }, compressed(rangeOf(10)), true],
    [{ ...gzip, "grpc-accept-encoding": "identity" }, compressed(rangeOf(10)), false],
    [{ "grpc-accept-encoding": "gzip" }, message(rangeOf(10)), false],
  ];
  for (const [headers, body, answeredCompressed] of cases) {
    const answer = await raw(http2, grpcHeaders(rangePath, headers), [body]);
    expect(answer.status).toBe(0);
    expect(answer.headers["grpc-encoding"]).toBe(answeredCompressed ? "gzip" : undefined);
    expect(answer.body[0]).toBe(answeredCompressed ? compressedFlag : 0);
    const content = answer.body.subarray(prefixBytes);
    const { count } = fromBinary(RangeResponseSchema, answeredCompressed ? gunzipSync(content) : content);
    expect(count).toBe(10n);
  }
  http2.destroy();
});

test("a corrupt or oversized compressed message fails the call with grpc-go's error", async () => {
  const http2 = session(running.url);
  const broken = compressed(rangeOf(10));
  broken[broken.length - 6]! ^= 1;
  const refused: readonly [body: Buffer, code: number, text: string][] = [
    [
      compressed(Buffer.alloc(50_000_000)),
      8,
      `grpc: received message after decompression larger than max ${messageBytesMax}`,
    ],
    [broken, 13, "grpc: failed to decompress the message: incorrect data check"],
    [
      compressed(rangeOf(10)).fill("x", 5),
      13,
      "grpc: failed to decompress the message: incorrect header check",
    ],
  ];
  for (const path of [rangePath, watchPath]) {
    for (const [body, code, text] of refused) {
      const answer = await raw(http2, grpcHeaders(path, { "grpc-encoding": "gzip" }), [body]);
      expect([answer.status, answer.message]).toEqual([code, text]);
    }
  }
  const other = await raw(http2, grpcHeaders(rangePath, { "grpc-encoding": "snappy" }), [
    message(rangeOf(1)),
  ]);
  expect([other.status, other.headers["grpc-accept-encoding"]]).toEqual([12, "identity,gzip"]);
  expect(running.server.counts()).toMatchObject({ calls: 0, bufferedRequestBytes: 0 });
  http2.destroy();
});

test("large messages are processed off the event loop, and skipped for cancelled calls", async () => {
  const gzip = new Gzip();
  const large = Buffer.alloc(2_000_000, "large");
  const call = new FakeCall();
  const first = gzip.decompress(gzipSync(large), messageBytesMax, call);
  const left = new FakeCall();
  const second = gzip.compress([large], large.length, left).then(
    () => "compressed",
    (error: unknown) => String(error),
  );
  left.cancel();
  // Work on this thread would be finished after a few microtasks. Another thread's result needs the event loop.
  for (let round = 0; round < 100; round++) await Promise.resolve();
  expect(Bun.peek.status(first)).toBe("pending");
  expect(await first).toEqual(large);
  expect(await second).toContain("canceled");
});
