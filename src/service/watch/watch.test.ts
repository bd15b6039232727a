import { beforeEach, expect, test } from "bun:test";
import { create, fromBinary } from "@bufbuild/protobuf";
import { slowTest } from "../../../test/tools/slow-test";
import { concatBytes } from "../../base/bytes";
import { GrpcCode, refuse, StoreError } from "../../base/errors";
import type { WatchCreateRequest } from "../../proto/gen/etcd/rpc_pb";
import {
  type WatchRequest,
  WatchRequestSchema,
  type WatchResponseSchema as OutputSchema,
  WatchResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import { EncodedMessage } from "../../proto/encoded-message";
import { streamWatchersMax } from "../../watch/bounds";
import { brief, createRequest } from "../../watch/test-support/fakes";
import { FakeBackend, FakeCall, FakeStream, turn } from "../test-support";
import { WatchService } from "./watch";

let backend: FakeBackend;

beforeEach(() => {
  backend = new FakeBackend();
});

function open(capacity = Infinity) {
  const stream = new FakeStream<typeof WatchRequestSchema, typeof OutputSchema>(capacity);
  const call = new FakeCall();
  const service = new WatchService(backend);
  const done = service.watch(stream, call).then(
    () => "ok",
    (error: StoreError) => `${error.code} ${error.message}`,
  );
  const ask = (requestUnion: WatchRequest["requestUnion"]) =>
    stream.push(create(WatchRequestSchema, { requestUnion }));
  return {
    service,
    stream,
    call,
    done,
    ask,
    create: (request: WatchCreateRequest) => ask({ case: "createRequest", value: request }),
    seen: async () => {
      await turn();
      return stream.sent.splice(0).map((answer) => {
        if (!(answer instanceof EncodedMessage)) throw new Error("not encoded");
        return brief(fromBinary(WatchResponseSchema, concatBytes(answer.chunks)));
      });
    },
  };
}

test("[E11] requests of one stream drive watchers, cancel and progress in order", async () => {
  const client = open();
  backend.put("a", "1");
  client.create(createRequest("a", { start: 1 }));
  client.create(createRequest("b"));
  expect(await client.seen()).toEqual(["#0 rev 2 created", "#1 rev 2 created", "#0 rev 2 a=1@2"]);
  backend.put("b", "1");
  client.ask({ case: "progressRequest", value: { $typeName: "etcdserverpb.WatchProgressRequest" } });
  client.ask({ case: undefined });
  client.ask({ case: "cancelRequest", value: { $typeName: "etcdserverpb.WatchCancelRequest", watchId: 1n } });
  expect(await client.seen()).toEqual(["#1 rev 3 b=1@3", "#-1 rev 3", "#1 rev 3 canceled"]);
});

test("a half-closed stream keeps receiving; cancellation closes it and frees its resources", async () => {
  const client = open();
  client.create(createRequest("a"));
  client.stream.halfClose();
  await client.seen();
  backend.put("a", "1");
  expect(await client.seen()).toEqual(["#0 rev 2 a=1@2"]);
  client.call.cancel();
  expect(await client.done).toBe(`${GrpcCode.canceled} etcdserver: watch canceled`);
  expect(backend.hub.stats).toMatchObject({ streams: 0, watchers: 0 });
  expect(backend.listeners).toBe(0);
});

test.each([true, false])(
  "a half-closed stream without watchers ends only in the gateway (%p), after its last response",
  async (isGateway) => {
    const client = open(2);
    Object.assign(client.stream, { isGateway });
    client.create(createRequest("a"));
    client.stream.halfClose();
    await turn();
    backend.put("a", "1");
    const [watching] = client.service.streams.keys();
    watching!.cancel(0n, "damaged");
    expect(await client.seen()).toHaveLength(2);
    client.stream.drain();
    expect(await client.seen()).toEqual(['#0 rev 2 canceled "damaged"']);
    client.call.cancel();
    expect(await client.done).toBe(isGateway ? "ok" : `${GrpcCode.canceled} etcdserver: watch canceled`);
  },
);

test("a Python client's stream fails when the hub cancels a watcher, but not when the client does", async () => {
  const client = open();
  Object.defineProperty(client.call, "userAgent", { value: "grpc-python/1.86.1" });
  for (const key of ["a", "b"]) client.create(createRequest(key));
  client.ask({ case: "cancelRequest", value: { $typeName: "etcdserverpb.WatchCancelRequest", watchId: 1n } });
  await turn();
  const [watching] = client.service.streams.keys();
  watching!.cancel(0n, "damaged");
  expect(await client.done).toBe(`${GrpcCode.aborted} damaged`);
});

test("a stopping member closes streams with Unavailable, including those opened later", async () => {
  const client = open();
  client.create(createRequest("a"));
  await turn();
  backend.stop();
  expect(await client.done).toBe(`${GrpcCode.unavailable} etcdserver: server stopped`);
  expect(await open().done).toBe(`${GrpcCode.unavailable} etcdserver: server stopped`);
  expect(backend.hub.stats.streams).toBe(0);
});

test("while the client does not read, no further request is processed and nothing is buffered", async () => {
  const client = open(1);
  for (let i = 0; i < 100; i++) client.create(createRequest("a"));
  await turn();
  expect(client.stream.unread).toBe(99);
  expect(client.stream.sent).toHaveLength(1);
  for (let i = 0; i < 99; i++) {
    client.stream.drain();
    await turn();
  }
  expect(client.stream.sent).toHaveLength(100);
});

test("a slow client eventually receives every event", async () => {
  const client = open(2);
  client.create(createRequest("a"));
  await turn();
  const seen: string[] = [];
  for (let i = 0; i < 200; i++) {
    backend.put("a", String(i));
    if (i % 20 !== 0) continue;
    seen.push(...(await client.seen()));
    client.stream.drain();
  }
  for (let i = 0; i < 5; i++) {
    seen.push(...(await client.seen()));
    client.stream.drain();
  }
  const values = seen.flatMap((line) => [...line.matchAll(/a=(\d+)@/g)].map((match) => Number(match[1])));
  expect(values).toEqual(Array.from({ length: 200 }, (_, i) => i));
});

test("a caller without permission gets a gRPC-formatted error, and the stream stays open", async () => {
  const limited = Object.assign(backend, {
    refusal: (request: WatchCreateRequest) =>
      Buffer.from(request.key).toString() === "secret" ? refuse("permissionDenied") : undefined,
  });
  backend = limited;
  const client = open();
  client.create(createRequest("secret"));
  client.create(createRequest("open"));
  expect(await client.seen()).toEqual([
    '#-1 rev 1 created canceled "rpc error: code = PermissionDenied desc = etcdserver: permission denied"',
    "#0 rev 1 created",
  ]);
});

test("a malformed request closes the stream with its error", async () => {
  const client = open();
  const stream = Object.assign(client.stream, {});
  Object.defineProperty(stream, "requests", {
    get: async function* () {
      yield create(WatchRequestSchema, {
        requestUnion: { case: "createRequest", value: createRequest("a") },
      });
      throw new StoreError(GrpcCode.internal, "bad frame");
    },
  });
  const done = new WatchService(backend).watch(stream, new FakeCall()).catch((error: StoreError) => error);
  expect(await done).toMatchObject({ code: GrpcCode.internal, message: "bad frame" });
  client.call.cancel();
  await client.done;
  expect(backend.hub.stats.streams).toBe(0);
});

test("data buffered for a slow reader is counted until it is read or the reader disconnects", async () => {
  const client = open(2);
  client.create(createRequest("a"));
  await turn();
  expect(client.service.queuedBytes).toBe(0);
  backend.put("a", "x".repeat(1_000));
  await turn();
  expect(client.service.queuedBytes).toBeGreaterThan(1_000);
  client.stream.drain();
  await turn();
  expect(client.service.queuedBytes).toBe(0);
  backend.put("a", "1");
  backend.put("a", "2");
  await turn();
  expect(client.service.queuedBytes).toBeGreaterThan(0);
  client.call.cancel();
  await client.done;
  expect(client.service.queuedBytes).toBe(0);
});

slowTest(
  "a stream's watcher above the limit is rejected, the others continue, and closing frees them in steps",
  async () => {
    const client = open();
    await turn();
    const [watching] = client.service.streams.keys();
    const request = createRequest("unused");
    for (let count = 1; count < streamWatchersMax; count++) watching!.create(request);
    client.stream.sent.length = 0;
    client.create(createRequest("a"));
    client.create(createRequest("b"));
    expect(await client.seen()).toEqual([
      "#99999 rev 1 created",
      expect.stringMatching(
        /^#-1 rev 1 created canceled.*ResourceExhausted desc = keelson: too many watchers/,
      ),
    ]);
    backend.put("a", "1");
    expect(await client.seen()).toEqual(["#99999 rev 2 a=1@2"]);
    watching!.close();
    expect(backend.hub.stats.watchers).toBeGreaterThan(streamWatchersMax / 2);
    backend.put("a", "2");
    while (backend.hub.work());
    expect([backend.hub.stats.watchers, await client.seen()]).toEqual([0, []]);
  },
);
