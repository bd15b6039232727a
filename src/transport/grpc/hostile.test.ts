import { afterAll, beforeAll, describe, expect, spyOn, test } from "bun:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { connect } from "node:http2";
import * as fc from "fast-check";
import {
  RangeResponseSchema,
  TxnRequestSchema,
  type WatchRequestSchema,
  type WatchResponseSchema,
} from "../../proto/gen/etcd/rpc_pb";
import type { ServerStream } from "../../api/call";
import { ByteBudget } from "../../base/byte-budget";
import { EncodedMessage } from "../../proto/encoded-message";
import { bindMethods } from "../../api/methods";
import { Deadlines } from "../../api/deadlines";
import { FrameReader } from "./frames";
import { encodeGrpcMessage, grpcContentType, parseTimeoutMs } from "./metadata";
import { PingPolicy } from "./connection";
import { grpcHeaders, message, raw, type Running, session, start, tcp, wireFrames } from "./test-support";
import { until } from "../../../test/tools/until";
import { ignorePauses, steadySleep } from "../../../test/tools/pauses";

const rangePath = "/etcdserverpb.KV/Range";
const watchPath = "/etcdserverpb.Watch/Watch";
const logged: string[] = [];
const methods = bindMethods({
  kv: { range: () => create(RangeResponseSchema, { count: 7n }) },
  watch: {
    async watch(stream: ServerStream<typeof WatchRequestSchema, typeof WatchResponseSchema>) {
      for await (const request of stream.requests) void request;
    },
  },
});
let running: Running;

beforeAll(async () => {
  running = await start({
    methods,
    log: (level, text) => {
      if (level === "error") logged.push(text);
    },
  });
});

afterAll(async () => {
  await running.close();
  expect(logged).toEqual([]);
});

async function stillServes(): Promise<void> {
  const http2 = session(running.url);
  const answer = await raw(http2, grpcHeaders(rangePath), [message(Buffer.from([0x0a, 1, 0x61]))]);
  expect(answer.status).toBe(0);
  http2.destroy();
}

describe("hostile clients", () => {
  test("any request body results in a gRPC status", async () => {
    const http2 = session(running.url);
    await fc.assert(
      fc.property(
        fc.constantFrom(rangePath, watchPath),
        fc.array(fc.uint8Array({ minLength: 1, maxLength: 40 }), { maxLength: 5 }),
        async (path, pieces) => {
          const answer = await raw(http2, grpcHeaders(path), pieces);
          expect(answer.status).toBeNumber();
        },
      ),
      { numRuns: 300 },
    );
    http2.destroy();
    await stillServes();
  });

  test("no sequence of HTTP/2 frames after the preface crashes the server", async () => {
    const someFrame = fc
      .record({
        type: fc.integer({ min: 0, max: 10 }),
        flags: fc.integer({ min: 0, max: 255 }),
        stream: fc.integer({ min: 0, max: 9 }),
        payload: fc.uint8Array({ maxLength: 32 }),
      })
      .map(({ type, flags, stream, payload }) => {
        const head = Buffer.alloc(9);
        head.writeUIntBE(payload.length, 0, 3);
        head[3] = type;
        head[4] = flags;
        head.writeUInt32BE(stream, 5);
        return Buffer.concat([head, payload]);
      });
    await fc.assert(
      fc.property(fc.array(someFrame, { maxLength: 6 }), async (frames) => {
        const socket = await tcp(running.port);
        socket.resume();
        socket.write("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "latin1");
        socket.write(Buffer.concat([Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0]), ...frames]));
        await Bun.sleep(1);
        socket.destroy();
      }),
      { numRuns: 200 },
    );
    await stillServes();
    await until("nothing is left", () => running.server.counts().calls === 0);
  });

  test("unusual metadata is accepted or rejected, and never fatal", async () => {
    const http2 = session(running.url);
    for (const value of ["", "\u00ff", "%%%", "a".repeat(20_000), "a, b"]) {
      for (const name of ["x-odd", "x-odd-bin", "token", "authorization", "hasleader"]) {
        const answer = await raw(http2, grpcHeaders(rangePath, { [name]: value }), [
          message(Buffer.from([0x0a, 1, 0x61])),
        ]);
        expect(answer.status).toBe(0);
      }
    }
    http2.destroy();
  });

  test("unfinished requests are bounded per connection, and released when it closes", async () => {
    const own = await start({ methods, connectionBufferedBytesMax: 100_000 });
    const http2 = session(own.url);
    const unfinished = Buffer.concat([Buffer.from([0, 0, 0x10, 0, 0]), Buffer.alloc(40_000)]);
    const answers = [0, 1, 2].map(() => raw(http2, grpcHeaders(rangePath), [unfinished], false));
    const refused = await Promise.race(answers);
    expect([refused.status, refused.message]).toEqual([8, "etcdserver: too many requests"]);
    expect(own.server.counts().bufferedRequestBytes).toBeLessThanOrEqual(100_000);
    http2.destroy();
    await until("all is given back", () => own.server.counts().bufferedRequestBytes === 0);
    await own.close();
  });

  test("unread responses are bounded per connection", async () => {
    const large = new EncodedMessage([Buffer.from([0x7a, 0xc0, 0x9a, 0x0c]), Buffer.alloc(200_000)]);
    const own = await start({
      methods: bindMethods({ kv: { range: () => large } }),
      connectionAnswerBytesMax: 1_000_000,
    });
    // With a flow-control window of 0, no answer may be sent.
    const http2 = connect(own.url, { settings: { initialWindowSize: 0 } });
    http2.on("error", () => {});
    const unread = Array.from({ length: 10 }, () => {
      const stream = http2.request(grpcHeaders(rangePath));
      stream.on("error", () => {});
      stream.end(message(Buffer.from([0x0a, 1, 0x61])));
      return stream;
    });
    const refused = await raw(http2, grpcHeaders(rangePath), [message(Buffer.from([0x0a, 1, 0x61]))]);
    expect([refused.status, refused.message]).toEqual([8, "etcdserver: too many requests"]);
    for (const stream of unread) stream.close(8);
    await until("the calls are gone", () => own.server.counts().calls === 0);
    http2.settings({ initialWindowSize: 1024 ** 2 });
    const served = await raw(http2, grpcHeaders(rangePath), [message(Buffer.from([0x0a, 1, 0x61]))]);
    expect([served.status, served.body.length]).toEqual([0, 200_009]);
    http2.destroy();
    await own.close();
  });

  test("large ranges that clients do not read are bounded over all connections, and small ones still pass", async () => {
    const large = new EncodedMessage([Buffer.from([0x7a, 0x80, 0x89, 0x7a]), Buffer.alloc(2_000_000)]);
    const small = new EncodedMessage([Buffer.from([0x7a, 0x02]), Buffer.alloc(2)]);
    let answer = large;
    const own = await start({
      methods: bindMethods({ kv: { range: () => answer } }),
      responses: new ByteBudget(3_000_000),
    });
    const ask = message(Buffer.from([0x0a, 1, 0x61]));
    const deaf = connect(own.url, { settings: { initialWindowSize: 0 } });
    deaf.on("error", () => {});
    const unread = deaf.request(grpcHeaders(rangePath));
    unread.on("error", () => {});
    unread.end(ask);
    await until("its call is there", () => own.server.counts().calls === 1);
    const other = connect(own.url);
    const refused = await raw(other, grpcHeaders(rangePath), [ask]);
    expect([refused.status, refused.message]).toEqual([8, "etcdserver: too many requests"]);
    answer = small;
    expect((await raw(other, grpcHeaders(rangePath), [ask])).status).toBe(0);
    deaf.destroy();
    await until("the call is gone", () => own.server.counts().calls === 0);
    answer = large;
    expect((await raw(other, grpcHeaders(rangePath), [ask])).status).toBe(0);
    other.destroy();
    await own.close();
  });

  const txnPath = "/etcdserverpb.KV/Txn";
  const get = { request: { case: "requestRange", value: {} } } as const;
  const put = { request: { case: "requestPut", value: {} } } as const;
  const nested = (op: typeof get | typeof put) => {
    const txn = create(TxnRequestSchema, {
      success: [get, { request: { case: "requestTxn", value: { failure: [op] } } }],
    });
    return Buffer.from(toBinary(TxnRequestSchema, txn));
  };
  for (const [kind, path, refusal, request = Buffer.alloc(0)] of [
    ["ranges", rangePath, "etcdserver: too many requests"],
    ["pipelined writes", "/etcdserverpb.KV/Put", "the request was applied, but its response was dropped"],
    ["read-only transactions", txnPath, "etcdserver: too many requests", nested(get)],
    ["transactions that write", txnPath, "the request was applied", nested(put)],
    ["lists of leases", "/etcdserverpb.Lease/LeaseLeases", "etcdserver: too many requests"],
    ["streams", "/etcdserverpb.Watch/Watch", "too many responses are unread"],
  ] as const) {
    test(`unread responses of ${kind} are bounded whatever their size, and keep-alives still work`, async () => {
      const medium = new EncodedMessage([Buffer.from([0x7a, 0xc0, 0x9a, 0x0c]), Buffer.alloc(200_000)]);
      const responses = new ByteBudget(1_000_000);
      // No call is answered before all are admitted.
      const { promise: admitted, resolve: answerAll } = Promise.withResolvers<void>();
      let calls = 0;
      const answer = async () => {
        if (++calls === 20) answerAll();
        await admitted;
        return medium;
      };
      const own = await start({
        methods: bindMethods({
          kv: { range: answer, put: answer, txn: answer },
          watch: { watch: async (stream) => void stream.send(await answer()) },
          lease: {
            leaseLeases: answer,
            leaseKeepAlive: async (stream) => void stream.send(new EncodedMessage([])),
          },
        }),
        responses,
      });
      const deaf = connect(own.url, { settings: { initialWindowSize: 0 } });
      deaf.on("error", () => {});
      const messages: string[] = [];
      const ask = (askedPath: string) =>
        new Promise<string | undefined>((resolve) => {
          const stream = deaf.request(grpcHeaders(askedPath));
          stream.on("error", () => {});
          stream.on("response", (headers) => resolve(headers["grpc-message"] as string | undefined));
          stream.end(message(askedPath === path ? request : Buffer.alloc(0)));
        });
      for (const text of await Promise.all(Array.from({ length: 20 }, () => ask(path))))
        if (text !== undefined) messages.push(text);
      expect(messages.length).toBeGreaterThanOrEqual(15);
      for (const text of messages) expect(text).toContain(refusal);
      expect(responses.total).toBeLessThan(1_300_000);
      expect(await ask("/etcdserverpb.Lease/LeaseKeepAlive")).toBeUndefined();
      deaf.destroy();
      await until("all is given back", () => responses.total === 0);
      await own.close();
    });
  }

  test("a response left unread for too long is dropped, but a slowly read one is not", async () => {
    const large = new EncodedMessage([Buffer.from([0x7a, 0x80, 0x89, 0x7a]), Buffer.alloc(2_000_000)]);
    // The test triggers the periodic check itself. With a timer, a process pause would look like a client that has
    // stopped reading.
    const unreadAnswerMs = 3_599_000;
    using intervals = spyOn(globalThis, "setInterval");
    const own = await start({ methods: bindMethods({ kv: { range: () => large } }), unreadAnswerMs });
    const [check] = intervals.mock.calls.find(([, intervalMs]) => intervalMs === unreadAnswerMs)!;
    const ask = message(Buffer.from([0x0a, 1, 0x61]));
    const client = connect(own.url, { settings: { initialWindowSize: 65_535 } });
    client.on("error", () => {});
    const slow = client.request(grpcHeaders(rangePath));
    slow.on("error", () => {});
    slow.end(ask);
    let read = 0;
    const ended = new Promise<string>((resolve) =>
      slow.on("trailers", (trailers) => resolve(String(trailers["grpc-status"]))),
    );
    const reading = (async () => {
      let checks = 0;
      for await (const piece of slow) {
        read += (piece as Buffer).length;
        await Bun.sleep(1);
        // Between two checks, the client reads more than its buffers can hold.
        if (read < (checks + 1) * 400_000) continue;
        checks++;
        check();
      }
    })();
    const deaf = client.request(grpcHeaders(rangePath));
    deaf.on("error", () => {});
    deaf.end(ask);
    const given = await new Promise<Record<string, unknown>>((resolve) =>
      deaf.on("trailers", resolve).pause(),
    );
    expect([given["grpc-status"], given["grpc-message"]]).toEqual([
      "14",
      "keelson: the client did not read the response in time",
    ]);
    await reading;
    expect([await ended, read]).toEqual(["0", 2_000_009]);
    client.destroy();
    await own.close();
  });

  test("idle connections are evicted for new ones, oldest first, and active ones stay", async () => {
    const own = await start({ methods });
    const [idle, busy] = [session(own.url), session(own.url)];
    await until("both are there", () => own.server.counts().connections === 2);
    const watching = busy.request(grpcHeaders(watchPath), { endStream: false });
    watching.on("error", () => {});
    await until("a call is under way", () => own.server.counts().calls === 1);
    expect(own.server.closeIdle(60_000)).toBe(false);
    expect(own.server.closeIdle(0)).toBe(true);
    await until("the idle one is closed", () => idle.closed);
    expect(own.server.closeIdle(0)).toBe(false);
    expect([busy.closed, own.server.counts().connections]).toEqual([false, 1]);
    busy.destroy();
    await own.close();
  });

  test("a connection whose long call has just ended is not evicted", async () => {
    using _pauses = ignorePauses();
    const slow = bindMethods({
      kv: {
        async range() {
          await steadySleep(600);
          return create(RangeResponseSchema);
        },
      },
    });
    const own = await start({ methods: slow });
    const http2 = session(own.url);
    const answer = await raw(http2, grpcHeaders(rangePath), [message(Buffer.from([0x0a, 1, 0x61]))]);
    expect([answer.status, own.server.closeIdle(500)]).toEqual([0, false]);
    http2.destroy();
    await own.close();
  });

  test("an idle client is pinged, and disconnected if it does not respond", async () => {
    using _pauses = ignorePauses();
    const own = await start({ methods, keepaliveIntervalMs: 60, keepaliveTimeoutMs: 100 });
    const alive = session(own.url);
    const socket = await tcp(own.port);
    const received: Buffer[] = [];
    socket.on("data", (chunk: Buffer) => received.push(chunk));
    const closed = new Promise<void>((resolve) => socket.on("close", () => resolve()));
    socket.write("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "latin1");
    socket.write(Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0]));
    await closed;
    expect(wireFrames(Buffer.concat(received)).some((one) => one.type === 6)).toBe(true);
    await steadySleep(150);
    expect(alive.destroyed).toBe(false);
    expect(own.server.counts().connections).toBe(1);
    alive.destroy();
    await own.close();
  });
});

describe("ping policy", () => {
  test("two early pings are tolerated but not a third, and traffic resets the count", () => {
    const policy = new PingPolicy(5_000);
    expect([0, 6_000, 12_000].map((at) => policy.received(at, true))).toEqual([true, true, true]);
    expect([12_001, 12_002].map((at) => policy.received(at, true))).toEqual([true, true]);
    policy.wrote();
    expect([12_003, 12_004, 12_005].map((at) => policy.received(at, true))).toEqual([true, true, true]);
    expect(policy.received(12_006, true)).toBe(false);
  });

  test("without open calls even slow pings are strikes", () => {
    const policy = new PingPolicy(5_000);
    expect([0, 10_000, 20_000, 30_000].map((at) => policy.received(at, false))).toEqual([
      true,
      true,
      true,
      false,
    ]);
  });
});

describe("frames", () => {
  test("messages round-trip when split at any position", async () => {
    await fc.assert(
      fc.property(
        fc.array(fc.uint8Array({ maxLength: 30 }), { maxLength: 6 }),
        fc.array(fc.integer({ min: 1, max: 20 }), { minLength: 1, maxLength: 40 }),
        (messages, cuts) => {
          const wire = Buffer.concat(messages.map((one) => message(one)));
          const reader = new FrameReader(1_000, false);
          const out: Uint8Array[] = [];
          for (let at = 0, i = 0; at < wire.length; i++) {
            const end = Math.min(wire.length, at + cuts[i % cuts.length]!);
            reader.push(wire.subarray(at, end));
            at = end;
            for (let one = reader.next(); one !== undefined; one = reader.next()) out.push(one);
          }
          expect(out.map((one) => Buffer.from(one).toString("hex"))).toEqual(
            messages.map((one) => Buffer.from(one).toString("hex")),
          );
          expect(reader.heldBytes).toBe(0);
        },
      ),
    );
  });
});

describe("headers", () => {
  test("timeouts are parsed in every unit", () => {
    expect(["2H", "3M", "4S", "5m", "6u", "7n"].map(parseTimeoutMs)).toEqual([
      7_200_000, 180_000, 4_000, 5, 0.006, 7e-6,
    ]);
    for (const bad of ["", "S", "1", "1.5S", "-1S", "1 S", "123456789S"]) {
      expect(parseTimeoutMs(bad)).toBeString();
    }
  });

  test("status messages are encoded as printable ASCII, and round-trip", async () => {
    await fc.assert(
      fc.property(fc.string({ unit: "grapheme" }), (text) => {
        const wire = encodeGrpcMessage(text);
        expect(wire).toMatch(/^[\x20-\x7e]*$/);
        expect(wire).toBe(wire.trim());
        expect(decodeURIComponent(wire)).toBe(text);
      }),
    );
  });

  test("gRPC content types are recognised", () => {
    expect(grpcContentType("application/grpc")).toBe("application/grpc");
    expect(grpcContentType("application/grpc+proto")).toBe("application/grpc+proto");
    expect(grpcContentType("application/grpc;charset=utf8")).toBe("application/grpc+charset=utf8");
    for (const other of [undefined, "", "application/grpc-web", "application/json", "APPLICATION/GRPC"]) {
      expect(grpcContentType(other)).toBeUndefined();
    }
  });
});

test("a deadline of several days is honoured", async () => {
  let nowMs = 0;
  const deadlines = new Deadlines(() => nowMs);
  const fired: string[] = [];
  const hourMs = 3_600_000;
  deadlines.arm({ expire: () => fired.push("25 hours") }, 25 * hourMs);
  deadlines.arm({ expire: () => fired.push("48 hours") }, 48 * hourMs);
  nowMs = 26 * hourMs;
  await until("the first fired", () => fired.length > 0);
  expect(fired).toEqual(["25 hours"]);
  deadlines.close();
});

test("deadlines fire once, in time, and leave no timer behind", async () => {
  using _pauses = ignorePauses();
  const deadlines = new Deadlines();
  const fired: string[] = [];
  const call = (name: string) => ({ expire: () => fired.push(name) });
  const now = performance.now();
  const late = call("late");
  const ticket = deadlines.arm(late, now + 30);
  deadlines.arm(call("first"), now + 10);
  deadlines.arm(call("second"), now + 20);
  expect(deadlines.armed).toBe(3);
  deadlines.disarm(late, ticket);
  deadlines.disarm(late, ticket);
  await until("both fired", () => fired.length === 2);
  expect(performance.now() - now).toBeGreaterThanOrEqual(20);
  await Bun.sleep(40);
  expect(fired).toEqual(["first", "second"]);
  expect(deadlines.armed).toBe(0);
});

test("a distant deadline causes no wakeups, and does not delay an earlier one", async () => {
  let looks = 0;
  const deadlines = new Deadlines(() => (looks++, performance.now()));
  deadlines.arm({ expire() {} }, performance.now() + 60_000);
  await Bun.sleep(100);
  expect(looks).toBeLessThan(6);
  let fired = false;
  deadlines.arm({ expire: () => (fired = true) }, performance.now() + 5);
  await until("the nearer one fired", () => fired);
  deadlines.close();
});
