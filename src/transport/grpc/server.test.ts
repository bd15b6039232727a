import { afterAll, beforeAll, describe, expect, spyOn, test } from "bun:test";
import { create, toBinary } from "@bufbuild/protobuf";
import * as grpc from "@grpc/grpc-js";
import { slowTest } from "../../../test/tools/slow-test";
import { InvariantError } from "../../base/assert";
import { unreadResponses } from "../../base/byte-budget";
import { GrpcCode, refusals, refuse, StoreError } from "../../base/errors";
import type { PutRequest, RangeRequest, WatchRequestSchema } from "../../proto/gen/etcd/rpc_pb";
import {
  PutRequestSchema,
  PutResponseSchema,
  RangeRequestSchema,
  RangeResponseSchema,
  WatchResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import type { Call, ServerStream } from "../../api/call";
import { EncodedMessage } from "../../proto/encoded-message";
import { HealthService } from "../../service/rpc/grpc-health";
import { bindMethods } from "../../api/methods";
import { ReflectionService } from "../../service/rpc/reflection";
import { Admission } from "../../api/admission";
import { nobody } from "../../api/caller";
import { Output } from "../../proto/http2/output";
import { StreamCall } from "./stream";
import type { Running } from "./test-support";
import { grpcHeaders, message, raw, session, start, tcp, wireFrames } from "./test-support";
import { until } from "../../../test/tools/until";
import { withinDeadline } from "../../../test/tools/deadline";
import { ignorePauses, steadySleep } from "../../../test/tools/pauses";

const rangePath = "/etcdserverpb.KV/Range";
const putPath = "/etcdserverpb.KV/Put";
const watchPath = "/etcdserverpb.Watch/Watch";

/** A minimal store that shows what the gRPC server does with its answers. */
class Kv {
  readonly waiting: { call: Call; answer: () => void }[] = [];
  puts = 0;

  range(request: RangeRequest): ReturnType<Kv["answer"]> | EncodedMessage {
    const key = Buffer.from(request.key).toString();
    if (key === "") throw refuse("emptyKey");
    if (key === "ütf") throw new StoreError(GrpcCode.unknown, "käputt: 100%\n");
    if (key === "unexpected") throw new Error("cannot open /secret/path");
    if (key === "invariant") throw new InvariantError("impossible");
    if (key === "large") {
      // One field of 16 MiB in chunks of 256 KiB.
      return new EncodedMessage(largeChunks);
    }
    return this.answer(7n);
  }

  answer(count: bigint) {
    return create(RangeResponseSchema, { count });
  }

  put(request: PutRequest, call: Call) {
    this.puts++;
    if (Buffer.from(request.key).toString() !== "wait") return Promise.resolve(create(PutResponseSchema));
    return new Promise<ReturnType<typeof empty>>((resolve) => {
      this.waiting.push({ call, answer: () => resolve(empty()) });
    });
  }
}

function empty() {
  return create(PutResponseSchema);
}

const largeChunkBytes = 256 * 1024;
const largeChunks: Uint8Array[] = [
  // The header of field 15, which RangeResponse does not have. It announces 16 MiB.
  Buffer.from([0x7a, 0x80, 0x80, 0x80, 0x08]),
  ...Array.from({ length: 64 }, (_, i) => Buffer.alloc(largeChunkBytes, i)),
];

class Watch {
  open = 0;
  canceled = 0;
  slowSends = 0;

  async watch(
    stream: ServerStream<typeof WatchRequestSchema, typeof WatchResponseSchema>,
    call: Call,
  ): Promise<void> {
    this.open++;
    call.onCancel(() => this.canceled++);
    let id = 0n;
    for await (const request of stream.requests) {
      if (request.requestUnion.case === "progressRequest") {
        // Sends as much as the client takes.
        while (!call.canceled) {
          this.slowSends++;
          if (!stream.send(new EncodedMessage([Buffer.alloc(16 * 1024)]))) await stream.drained();
        }
      } else {
        stream.send(create(WatchResponseSchema, { watchId: id++, created: true }));
      }
    }
    this.open--;
  }
}

const kv = new Kv();
const watch = new Watch();
const health = new HealthService();
const fatal: Error[] = [];
const view = { leader: true, learner: false };
const admission = new Admission({ leaderKnown: () => view.leader, isLearner: () => view.learner });
let running: Running;
let client: grpc.Client;

beforeAll(async () => {
  running = await start({
    methods: bindMethods({ kv, watch, health, reflection: new ReflectionService() }),
    admission,
    electionTimeoutMs: 30,
    onFatal: (error) => fatal.push(error),
  });
  client = new grpc.Client(`127.0.0.1:${running.port}`, grpc.credentials.createInsecure(), {
    "grpc.max_receive_message_length": -1,
  });
});

afterAll(async () => {
  client.close();
  await running.close();
  expect(running.server.counts()).toEqual({
    connections: 0,
    calls: 0,
    deadlines: 0,
    bufferedRequestBytes: 0,
    responseBytesInFlight: 0,
  });
});

const identity = (bytes: Buffer): Buffer => bytes;

function unary(path: string, request: Uint8Array, options: grpc.CallOptions = {}, metadata?: grpc.Metadata) {
  return new Promise<{ code: number; text: string; bytes: Buffer | undefined }>((resolve) => {
    client.makeUnaryRequest(
      path,
      identity,
      identity,
      Buffer.from(request),
      metadata ?? new grpc.Metadata(),
      options,
      (error, bytes) =>
        resolve({ code: error?.code ?? 0, text: error?.details ?? "", bytes: bytes as Buffer | undefined }),
    );
  });
}

function keyed(key: string): Uint8Array {
  return toBinary(RangeRequestSchema, create(RangeRequestSchema, { key: Buffer.from(key) }));
}

function put(key: string): Uint8Array {
  return toBinary(PutRequestSchema, create(PutRequestSchema, { key: Buffer.from(key) }));
}

describe("unary calls", () => {
  test("are answered, synchronously and asynchronously", async () => {
    const ranged = await unary(rangePath, keyed("a"));
    expect(ranged.bytes?.toString("hex")).toBe("2007");
    expect((await unary(putPath, put("a"))).code).toBe(0);
  });

  test("[E3] return a rejection's code and exact message", async () => {
    expect(await unary(rangePath, keyed(""))).toMatchObject({
      code: GrpcCode.invalidArgument,
      text: "etcdserver: key is not provided",
    });
  });

  test("return any other error as Unknown, without its message", async () => {
    expect(await unary(rangePath, keyed("unexpected"))).toMatchObject({
      code: GrpcCode.unknown,
      text: "keelson: internal error; see the member's log",
    });
  });

  test("return a message with UTF-8 and control characters", async () => {
    expect(await unary(rangePath, keyed("ütf"))).toMatchObject({
      code: GrpcCode.unknown,
      text: "käputt: 100%\n",
    });
  });

  test("a broken invariant is escalated, and the client gets no outcome", async () => {
    const http2 = session(running.url);
    const raised = raw(http2, grpcHeaders(rangePath), [message(keyed("invariant"))]);
    await until("escalation", () => fatal.length === 1);
    expect(fatal[0]?.message).toBe("impossible");
    // An answer to the first call would arrive before that of a later call on the same connection.
    expect((await raw(http2, grpcHeaders(rangePath), [message(keyed("a"))])).status).toBe(0);
    await Bun.sleep(100);
    expect(Bun.peek.status(raised)).toBe("pending");
    http2.destroy();
    expect(await raised).toMatchObject({ status: undefined, body: Buffer.alloc(0) });
  });

  test("a large response arrives intact and in order, and is sent over many event loop turns", async () => {
    const turnBytes: number[] = [];
    const { turnEnded } = Output.prototype;
    using turns = spyOn(Output.prototype, "turnEnded");
    turns.mockImplementation(function (this: Output) {
      turnBytes.push(this.turnBytes);
      turnEnded.call(this);
    });
    // Use flow-control windows larger than the response, so that only the server's per-turn limit splits it.
    const windowBytes = 32 * 1024 ** 2;
    const raw16 = session(running.url);
    await new Promise((resolve) => raw16.settings({ initialWindowSize: windowBytes }, resolve));
    raw16.setLocalWindowSize(windowBytes);
    const answer = await raw(raw16, grpcHeaders(rangePath), [message(keyed("large"))]);
    raw16.destroy();
    expect(answer.status).toBe(0);
    expect(Buffer.compare(answer.body.subarray(5), Buffer.concat(largeChunks))).toBe(0);
    expect(running.server.counts().responseBytesInFlight).toBe(0);
    expect(Math.max(...turnBytes)).toBeWithin(largeChunkBytes, 2 * largeChunkBytes + 1);
  });

  test("many large requests on one connection all succeed", async () => {
    const http2 = session(running.url);
    const value = Buffer.alloc(1_400_000, 1);
    const request = message(toBinary(PutRequestSchema, create(PutRequestSchema, { value })));
    for (let round = 0; round < 3; round++) {
      const answers = await Promise.all(
        Array.from({ length: 10 }, () => raw(http2, grpcHeaders(putPath), [request])),
      );
      expect(answers.map((answer) => answer.status)).toEqual(Array(10).fill(0));
    }
    http2.destroy();
  });

  test("a deadline that expires before the handler runs leaves the store unchanged", async () => {
    const http2 = session(running.url);
    const before = kv.puts;
    for (const timeout of ["0n", "1n", "0S"]) {
      const answer = await raw(http2, grpcHeaders(putPath, { "grpc-timeout": timeout }), [message(put("a"))]);
      expect([answer.status, answer.message]).toEqual([4, "context deadline exceeded"]);
    }
    expect(kv.puts).toBe(before);
    http2.destroy();
  });

  test("a deadline that expires later is reported to client and handler, and frees the call", async () => {
    using _pauses = ignorePauses();
    const http2 = session(running.url);
    const answer = await raw(http2, grpcHeaders(putPath, { "grpc-timeout": "100m" }), [message(put("wait"))]);
    expect([answer.status, answer.message]).toEqual([4, "context deadline exceeded"]);
    const { call, answer: late } = kv.waiting.pop()!;
    expect(call.canceled).toBe(true);
    late();
    await until("no call is left", () => running.server.counts().calls === 0);
    http2.destroy();
  });

  test("the handler is notified of a stream reset and of a lost connection", async () => {
    for (const how of ["reset", "lost"] as const) {
      const http2 = session(running.url);
      const stream = http2.request(grpcHeaders(putPath));
      stream.on("error", () => {});
      stream.end(message(put("wait")));
      await until("the handler waits", () => kv.waiting.length === 1);
      const { call, answer } = kv.waiting.pop()!;
      let told = 0;
      call.onCancel(() => told++);
      if (how === "reset") stream.close(8);
      else http2.destroy();
      await until(`cancelled when ${how}`, () => told === 1);
      call.onCancel(() => told++);
      expect(told).toBe(2);
      answer();
      http2.destroy();
    }
    await until("no call is left", () => running.server.counts().calls === 0);
  });
});

describe("non-gRPC and malformed requests get the same responses as from etcd", () => {
  const wellFormed = message(keyed("a"));
  const cases: [string, Record<string, string>, Uint8Array[], number, number, string][] = [
    [
      "unknown method",
      { ":path": "/etcdserverpb.KV/Nope" },
      [wellFormed],
      200,
      12,
      "unknown method Nope for service etcdserverpb.KV",
    ],
    ["unknown service", { ":path": "/foo.Bar/Nope" }, [wellFormed], 200, 12, "unknown service foo.Bar"],
    ["path of three parts", { ":path": "/a/b/c" }, [wellFormed], 200, 12, "unknown service a/b"],
    ["path without method", { ":path": "/nope" }, [wellFormed], 200, 12, 'malformed method name: "/nope"'],
    [
      "content type",
      { "content-type": "application/json" },
      [wellFormed],
      415,
      3,
      'invalid gRPC request content-type "application/json"',
    ],
    [
      "content type that only has gRPC's as a prefix",
      { "content-type": "application/grpcx" },
      [wellFormed],
      415,
      3,
      'invalid gRPC request content-type "application/grpcx"',
    ],
    [
      "GET",
      { ":method": "GET" },
      [wellFormed],
      405,
      13,
      'Received a HEADERS frame with :method "GET" which should be POST',
    ],
    [
      "timeout without digits",
      { "grpc-timeout": "S" },
      [wellFormed],
      400,
      13,
      'malformed grpc-timeout: transport: timeout string is too short: "S"',
    ],
    [
      "timeout of unknown unit",
      { "grpc-timeout": "1x" },
      [wellFormed],
      400,
      13,
      'malformed grpc-timeout: transport: timeout unit is not recognized: "1x"',
    ],
    [
      "compressed flag without encoding",
      {},
      [message(keyed("a")).fill(1, 0, 1)],
      200,
      13,
      "grpc: compressed flag set with identity or empty encoding",
    ],
    [
      "unknown flag",
      {},
      [message(keyed("a")).fill(2, 0, 1)],
      200,
      13,
      "grpc: received unexpected payload format 2",
    ],
    [
      "unsupported encoding",
      { "grpc-encoding": "snappy" },
      [wellFormed],
      200,
      12,
      'grpc: Decompressor is not installed for grpc-encoding "snappy"',
    ],
    [
      "too large",
      {},
      [Buffer.from([0, 0x7f, 0xff, 0xff, 0xff])],
      200,
      8,
      "grpc: received message larger than max (2147483647 vs. 2097152)",
    ],
    ["no message", {}, [], 200, 2, "EOF"],
    ["truncated prefix", {}, [Buffer.from([0, 0, 0])], 200, 2, "unexpected EOF"],
    ["truncated message", {}, [wellFormed.subarray(0, 6)], 200, 2, "unexpected EOF"],
    [
      "a number in place of the key",
      {},
      [message(Buffer.from([0x08, 1]))],
      200,
      13,
      "grpc: error unmarshalling request: proto: wrong wireType = 0 for field Key",
    ],
    [
      "truncated message in a complete frame",
      {},
      [message(Buffer.from([0x0a, 9, 0x61]))],
      200,
      13,
      "grpc: error unmarshalling request: unexpected EOF",
    ],
  ];
  test.each(cases)("%s", async (_name, headers, pieces, httpStatus, status, text) => {
    const http2 = session(running.url);
    const answer = await raw(http2, grpcHeaders(rangePath, headers), pieces);
    expect([Number(answer.headers[":status"]), answer.status, answer.message]).toEqual([
      httpStatus,
      status,
      text,
    ]);
    http2.destroy();
  });

  test("a client that never half-closes is answered and its stream closed", async () => {
    const http2 = session(running.url);
    const answer = await raw(http2, grpcHeaders(rangePath), [wellFormed], false);
    expect(answer.status).toBe(0);
    http2.destroy();
  });

  test("a missing te header and content subtypes are accepted", async () => {
    const http2 = session(running.url);
    const headers = grpcHeaders(rangePath, { "content-type": "application/grpc+proto" });
    delete headers["te"];
    const answer = await raw(http2, headers, [wellFormed]);
    expect(answer.status).toBe(0);
    expect(answer.headers["content-type"]).toBe("application/grpc+proto");
    http2.destroy();
  });
});

describe("messages are reassembled from any split", () => {
  test("a unary request split at each byte", async () => {
    const http2 = session(running.url);
    const whole = message(keyed("some-key"));
    for (let at = 1; at < whole.length; at++) {
      const answer = await raw(http2, grpcHeaders(rangePath), [whole.subarray(0, at), whole.subarray(at)]);
      expect(answer.body.toString("hex")).toBe("00000000022007");
    }
    const bytes = [...whole].map((byte) => Buffer.from([byte]));
    expect((await raw(http2, grpcHeaders(rangePath), bytes)).status).toBe(0);
    http2.destroy();
  });

  test("several messages of a stream in one DATA frame, or one in several", async () => {
    const http2 = session(running.url);
    const created = message(Buffer.from([0x0a, 0x03, 0x0a, 0x01, 0x61]));
    const joined = Buffer.concat([created, created, created]);
    for (const pieces of [[joined], [joined.subarray(0, 7), joined.subarray(7, 13), joined.subarray(13)]]) {
      const answer = await raw(http2, grpcHeaders(watchPath), pieces);
      expect(answer.status).toBe(0);
      expect(answer.body.toString("hex")).toBe(
        ["00000000021801", "000000000410011801", "000000000410021801"].join(""),
      );
    }
    http2.destroy();
  });
});

describe("[E4] metadata checks run in etcd's order", () => {
  test("[E17] an unauthenticated caller is rejected when its request arrives, however late", async () => {
    const callers = {
      enabled: true,
      identify: () => nobody,
      settle: () => Promise.reject(refuse("timeout")),
    };
    const strict = await start({
      methods: bindMethods({ health }),
      admission: new Admission({ leaderKnown: () => true, isLearner: () => false, callers }),
    });
    const http2 = session(strict.url);
    const stream = http2.request(grpcHeaders("/grpc.health.v1.Health/Watch"), { endStream: false });
    const status = new Promise((resolve) => {
      for (const event of ["response", "trailers"]) {
        stream.on(event, (headers: Record<string, string>) => {
          if (headers["grpc-status"] !== undefined) resolve(Number(headers["grpc-status"]));
        });
      }
    });
    await until("the call", () => strict.server.counts().calls === 1);
    // The process would end here, because of a rejection that nobody handles.
    await new Promise((resolve) => setImmediate(resolve));
    stream.end(message(new Uint8Array(0)));
    expect(await status).toBe(refusals.timeout.code);
    http2.destroy();
    await strict.close();
  });

  test("a learner serves serializable ranges and refuses the rest, even health", async () => {
    view.learner = true;
    try {
      const refused = {
        code: GrpcCode.failedPrecondition,
        text: "etcdserver: rpc not supported for learner",
      };
      expect(await unary(rangePath, keyed("a"))).toMatchObject(refused);
      expect(await unary("/grpc.health.v1.Health/Check", new Uint8Array())).toMatchObject(refused);
      const serializable = create(RangeRequestSchema, { key: Buffer.from("a"), serializable: true });
      expect((await unary(rangePath, toBinary(RangeRequestSchema, serializable))).code).toBe(0);
    } finally {
      view.learner = false;
    }
  });

  test("a version that is not UTF-8 is refused", async () => {
    const http2 = session(running.url);
    const bad = await raw(http2, grpcHeaders(rangePath, { "client-api-version": "\u00ff\u00fe" }), [
      message(keyed("a")),
    ]);
    expect([bad.status, bad.message]).toEqual([3, "etcdserver: invalid client api version"]);
    const good = await raw(http2, grpcHeaders(rangePath, { "client-api-version": "3.6" }), [
      message(keyed("a")),
    ]);
    expect(good.status).toBe(0);
    http2.destroy();
  });

  test("hasleader refuses calls without a leader and ends streams after three checks in a row", async () => {
    const metadata = new grpc.Metadata();
    metadata.set("hasleader", "true");
    const stream = client.makeBidiStreamRequest(watchPath, identity, identity, metadata);
    const ended = new Promise<grpc.ServiceError>((resolve) =>
      stream.on("error", resolve as (e: Error) => void),
    );
    stream.on("data", () => {});
    stream.write(Buffer.from([0x0a, 0x03, 0x0a, 0x01, 0x61]));
    await until("the stream is open", () => watch.open > 0);
    view.leader = false;
    try {
      const refused = await unary(rangePath, keyed("a"), {}, metadata);
      expect(refused).toMatchObject({ code: GrpcCode.unavailable, text: "etcdserver: no leader" });
      expect((await unary(rangePath, keyed("a"))).code).toBe(0);
      const error = await ended;
      expect([error.code, error.details]).toEqual([GrpcCode.unavailable, "etcdserver: no leader"]);
      await until("the handler ended", () => watch.open === 0);
    } finally {
      view.leader = true;
    }
  });
});

describe("streams", () => {
  test("a client that does not read applies backpressure to the sender", async () => {
    using _pauses = ignorePauses();
    const http2 = session(running.url);
    const stream = http2.request(grpcHeaders(watchPath));
    stream.on("error", () => {});
    stream.pause();
    const before = watch.slowSends;
    stream.write(message(Buffer.from([0x1a, 0x00])));
    // A watcher would fall behind if the first message that has to wait already stopped the sender.
    await until("a mebibyte was accepted", () => watch.slowSends >= before + 64);
    await steadySleep(100);
    const sent = watch.slowSends - before;
    await steadySleep(100);
    expect(watch.slowSends - before).toBe(sent);
    // Each message has 16 KiB. Fewer than 512 fit into flow-control windows and buffers. Without
    // back-pressure, there would be far more.
    expect(sent).toBeLessThan(512);
    const canceled = watch.canceled;
    http2.destroy();
    await until("the handler heard of it", () => watch.canceled === canceled + 1);
    await until("the handler ended", () => watch.open === 0);
  });

  test("beside stalled clients, a watch stream pauses only when it waits for its own client", async () => {
    using _stalled = { [Symbol.dispose]: unreadResponses.hold("others", unreadResponses.capacity / 16) };
    using send = spyOn(StreamCall.prototype, "send");
    for (const [initialWindowSize, isAccepted] of [
      [65_535, true],
      [1, false],
    ] as const) {
      const http2 = session(running.url);
      http2.settings({ initialWindowSize });
      await until("the window is set", () => !http2.connecting && !http2.pendingSettingsAck);
      send.mockClear();
      const stream = http2.request(grpcHeaders(watchPath)).on("error", () => {});
      stream.write(message(Buffer.from([0x1a, 0x00])));
      await until("the flood began", () => send.mock.results.length > 0);
      http2.destroy();
      await until("the handler ended", () => watch.open === 0);
      expect(send.mock.results[0]!.value).toBe(isAccepted);
    }
  });

  slowTest("a client far ahead of its handler loses no messages, nor the end of the stream", async () => {
    const http2 = session(running.url);
    const created = message(Buffer.from([0x0a, 0x03, 0x0a, 0x01, 0x61]));
    const messages = 20_000;
    const all = Buffer.concat(Array.from({ length: messages }, () => created));
    const answer = await raw(http2, grpcHeaders(watchPath), [all]);
    expect(answer.status).toBe(0);
    const last = create(WatchResponseSchema, { watchId: BigInt(messages - 1), created: true });
    expect(answer.body.toString("hex")).toEndWith(
      Buffer.from(toBinary(WatchResponseSchema, last)).toString("hex"),
    );
    // A message that is cut off after so many complete ones still ends with an error.
    const cut = await raw(http2, grpcHeaders(watchPath), [all, created.subarray(0, 7)]);
    expect([cut.status, cut.message]).toEqual([13, "unexpected EOF"]);
    await until("nothing is held", () => running.server.counts().bufferedRequestBytes === 0);
    http2.destroy();
  });

  test("health watches report each change, reflection lists every service", async () => {
    const statuses: number[] = [];
    const watching = client.makeServerStreamRequest(
      "/grpc.health.v1.Health/Watch",
      identity,
      identity,
      Buffer.alloc(0),
    );
    watching.on("data", (bytes: Buffer) => statuses.push(bytes[1] ?? 0));
    watching.on("error", () => {});
    await until("the first status", () => statuses.length === 1);
    health.setServing(false);
    await until("the change", () => statuses.length === 2);
    health.setServing(true);
    await until("the change back", () => statuses.length === 3);
    expect(statuses).toEqual([1, 2, 1]);
    watching.cancel();
    expect(await unary("/grpc.health.v1.Health/Check", Buffer.from([0x0a, 1, 0x78]))).toMatchObject({
      code: GrpcCode.notFound,
      text: "unknown service",
    });
    for (const version of ["v1", "v1alpha"]) {
      const asked = client.makeBidiStreamRequest(
        `/grpc.reflection.${version}.ServerReflection/ServerReflectionInfo`,
        identity,
        identity,
      );
      const listed = new Promise<Buffer>((resolve) => asked.on("data", resolve));
      asked.on("error", () => {});
      asked.write(Buffer.from([0x3a, 0x00]));
      expect((await listed).toString("latin1")).toContain("etcdserverpb.KV");
      asked.end();
    }
  });
});

describe("[E1] pings", () => {
  test("sent for each chunk of a large response, like grpc-go's BDP pings, are not strikes", async () => {
    const http2 = session(running.url);
    let pings = 0;
    let waiting = false;
    const stream = http2.request(grpcHeaders(rangePath));
    let bytes = 0;
    const ended = new Promise<void>((resolve) => stream.on("close", () => resolve()));
    stream.on("error", () => {});
    stream.on("data", (chunk: Buffer) => {
      bytes += chunk.length;
      if (waiting) return;
      waiting = true;
      http2.ping(() => {
        pings++;
        waiting = false;
      });
    });
    stream.end(message(keyed("large")));
    await ended;
    expect(bytes).toBe(5 + Buffer.concat(largeChunks).length);
    expect(pings).toBeGreaterThan(10);
    http2.destroy();
  });

  test("the fourth early ping without traffic is answered with GOAWAY too_many_pings", async () => {
    const socket = await tcp(running.port);
    const received: Buffer[] = [];
    socket.on("data", (chunk: Buffer) => received.push(chunk));
    const closed = new Promise<void>((resolve) => socket.on("close", () => resolve()));
    socket.write("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "latin1");
    socket.write(Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0]));
    const ping = Buffer.concat([Buffer.from([0, 0, 8, 6, 0, 0, 0, 0, 0]), Buffer.alloc(8, 1)]);
    for (let i = 0; i < 4; i++) {
      socket.write(ping);
      await Bun.sleep(5);
    }
    await closed;
    const goaway = wireFrames(Buffer.concat(received)).find((frame) => frame.type === 7);
    expect(goaway?.payload.readUInt32BE(4)).toBe(11);
    expect(goaway?.payload.subarray(8).toString()).toBe("too_many_pings");
  });
});

describe("stopping", () => {
  test("finishes unary calls, ends streams as Unavailable, names the last stream in GOAWAY", async () => {
    const own = await start({ methods: bindMethods({ kv, watch }) });
    const http2 = session(own.url);
    const goaways: [number, number][] = [];
    http2.on("goaway", (code, last) => goaways.push([code, last]));
    const streaming = raw(
      http2,
      grpcHeaders(watchPath),
      [message(Buffer.from([0x0a, 0x03, 0x0a, 0x01, 0x61]))],
      false,
    );
    await until("the stream is open", () => watch.open > 0);
    const waiting = raw(http2, grpcHeaders(putPath), [message(put("wait"))]);
    await until("the put waits", () => kv.waiting.length === 1);
    own.listener.stopAccepting();
    const stopped = own.server.stop(60_000);
    const cut = await streaming;
    expect([cut.status, cut.message]).toEqual([14, "etcdserver: server stopped"]);
    kv.waiting.pop()!.answer();
    expect((await waiting).status).toBe(0);
    await stopped;
    // GOAWAY names the last stream that was processed. With a smaller id, the client would believe that its
    // put was not processed, and send it again.
    expect(goaways[0]).toEqual([0, 3]);
    expect(own.server.counts().connections).toBe(0);
    await own.listener.close();
  });

  test("aborts calls that do not finish within the grace period", async () => {
    const own = await start({ methods: bindMethods({ kv }) });
    const http2 = session(own.url);
    const waiting = raw(http2, grpcHeaders(putPath), [message(put("wait"))]);
    await until("the put waits", () => kv.waiting.length === 1);
    await withinDeadline(2_000, () => own.server.stop(50));
    expect([14, undefined]).toContain((await waiting).status as number);
    expect(kv.waiting.pop()!.call.canceled).toBe(true);
    await own.listener.close();
  });
});
