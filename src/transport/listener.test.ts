import { afterEach, describe, expect, test } from "bun:test";
import { createServer as createHttpServer } from "node:http";
import { createConnection } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { create } from "@bufbuild/protobuf";
import * as fc from "fast-check";
import { slowTest } from "../../test/tools/slow-test";
import { RangeResponseSchema } from "../proto/gen/etcd/rpc_pb";
import { ConnectionLimit } from "./connection-limit";
import { GrpcServer } from "./grpc/server";
import { grpcHeaders, message, raw, session, tcp } from "./grpc/test-support";
import type { Listener } from "./listener";
import { bindPorts, listen, sniff } from "./listener";
import { bindMethods } from "../api/methods";
import { until } from "../../test/tools/until";
import { ignorePauses, steadySleep } from "../../test/tools/pauses";

const rangePath = "/etcdserverpb.KV/Range";
const kv = { range: () => create(RangeResponseSchema, { count: 7n }) };
const closers: (() => Promise<void> | void)[] = [];

afterEach(async () => {
  for (const close of closers.splice(0).toReversed()) await close();
});

async function both(
  options: { urls?: string[]; firstByteTimeoutMs?: number; connectionsMax?: number } = {},
): Promise<{ listener: Listener; grpc: GrpcServer; port: number }> {
  const grpc = new GrpcServer({ methods: bindMethods({ kv }) });
  const http = createHttpServer((request, response) => {
    let body = "";
    request.on("data", (chunk) => (body += chunk));
    request.on("end", () => response.end(`${request.method} ${request.url} ${body}`));
  });
  const listener = await listen({ urls: ["http://127.0.0.1:0"], ...options, grpc, http });
  closers.push(
    () => grpc.stop(0).then(() => {}),
    () => listener.close(),
  );
  return { listener, grpc, port: Number(new URL(listener.urls[0]!).port) };
}

describe("one port", () => {
  test("serves gRPC and HTTP/1.1", async () => {
    const { listener } = await both();
    const http2 = session(listener.urls[0]!);
    const answer = await raw(http2, grpcHeaders(rangePath), [message(Buffer.from([0x0a, 1, 0x61]))]);
    expect(answer.status).toBe(0);
    http2.destroy();
    const response = await fetch(`${listener.urls[0]}/v3/kv/range?x=%2F`, { method: "POST", body: "{}" });
    expect(await response.text()).toBe("POST /v3/kv/range?x=%2F {}");
  });

  test("loses no bytes, wherever the first packets are split", async () => {
    const { port } = await both();
    const request = "POST /v3/a HTTP/1.1\r\nhost: x\r\ncontent-length: 2\r\nconnection: close\r\n\r\nhi";
    for (const at of [1, 2, 3, 10, 24, 60]) {
      const socket = await tcp(port);
      let text = "";
      socket.on("data", (chunk) => (text += String(chunk)));
      const closed = new Promise<void>((resolve) => socket.on("close", () => resolve()));
      socket.write(request.slice(0, at));
      await Bun.sleep(3);
      socket.write(request.slice(at));
      await closed;
      expect(text).toContain("POST /v3/a hi");
    }
    const start = Buffer.concat([
      Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "latin1"),
      Buffer.from([0, 0, 0, 4, 0, 0, 0, 0, 0]),
      Buffer.from([0, 0, 8, 6, 0, 0, 0, 0, 0]),
      Buffer.alloc(8, 9),
    ]);
    for (const at of [1, 3, 18, 23, 24, 25, 33, 40]) {
      const socket = await tcp(port);
      let bytes = Buffer.alloc(0);
      socket.on("data", (chunk: Buffer) => (bytes = Buffer.concat([bytes, chunk])));
      socket.write(start.subarray(0, at));
      await Bun.sleep(3);
      socket.write(start.subarray(at));
      // The answer to the PING frame proves that everything sent before it has arrived as well.
      const pong = Buffer.concat([Buffer.from([0, 0, 8, 6, 1, 0, 0, 0, 0]), Buffer.alloc(8, 9)]);
      await until(`the answer when cut at ${at}`, () => bytes.includes(pong));
      socket.destroy();
    }
  });

  test("closes a connection that sends no preface or an incomplete one", async () => {
    const { listener, port } = await both({ firstByteTimeoutMs: 40 });
    for (const said of ["", "P", "PRI * HT"]) {
      const socket = await tcp(port);
      const closed = new Promise<void>((resolve) => socket.on("close", () => resolve()));
      socket.resume();
      if (said !== "") socket.write(said);
      await closed;
    }
    expect(listener.counts()).toMatchObject({ open: 0, accepted: 3, timedOut: 3 });
  });

  test("rejects connections above the limit, and accepts new ones when others close", async () => {
    const { listener, port } = await both({ connectionsMax: 2 });
    const first = await tcp(port);
    const second = await tcp(port);
    await until("two are open", () => listener.counts().open === 2);
    const third = await tcp(port);
    third.resume();
    await until("the third is refused", () => listener.counts().refused === 1);
    first.destroy();
    await until("one is left", () => listener.counts().open === 1);
    const fourth = await tcp(port);
    await until("two are open again", () => listener.counts().open === 2);
    for (const socket of [second, third, fourth]) socket.destroy();
  });

  test("evicts the longest-idle connection when no descriptor is left", async () => {
    const grpc = new GrpcServer({ methods: bindMethods({ kv }) });
    const asked: number[] = [];
    const listener = await listen({
      urls: ["http://127.0.0.1:0"],
      connectionLimit: new ConnectionLimit(4),
      grpc,
      http: {
        emit: (_event, socket) => socket.write("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n"),
        closeIdle: (idleMs) => asked.push(idleMs) > 1,
      },
    });
    closers.push(
      () => grpc.stop(0).then(() => {}),
      () => listener.close(),
    );
    const port = Number(new URL(listener.urls[0]!).port);
    const sockets = [await tcp(port), await tcp(port)];
    await until("two are open", () => listener.counts().open === 2);
    // No connection is idle yet, so the third one is closed at once.
    const third = await tcp(port);
    await new Promise((resolve) => third.on("close", resolve).resume());
    expect(listener.counts()).toMatchObject({ open: 2, refused: 1 });
    // The next search for idle connections starts one second later.
    await Bun.sleep(1_050);
    sockets.push(await tcp(port));
    await until("the fourth is let in", () => listener.counts().open === 3);
    expect(asked).toEqual([60_000, 60_000]);
    for (const socket of sockets) socket.destroy();
  });

  slowTest("leaks nothing after thousands of connections open and close in every way", async () => {
    const { listener, grpc, port } = await both();
    const connections = process.env["KEELSON_TEST_HEAVY"] === undefined ? 1_500 : 10_000;
    const preface = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0", "latin1");
    for (let done = 0; done < connections; done += 100) {
      await Promise.all(
        Array.from({ length: 100 }, async (_, i) => {
          const socket = await tcp(port);
          socket.resume();
          if (i % 4 === 1) socket.write("PRI ");
          else if (i % 4 === 2) socket.write(preface);
          else if (i % 4 === 3) socket.write("GET / HTTP/1.1\r\nhost: x\r\n\r\n");
          if (i % 8 < 4) socket.resetAndDestroy();
          else socket.end();
          // If the server does not close its side, the client's socket would stay open too.
          if (i % 4 > 1) setTimeout(() => socket.destroy(), 5);
        }),
      );
    }
    await until("no connection is left", () => listener.counts().open === 0);
    await until("no session is left", () => grpc.counts().connections === 0);
    expect(listener.counts().accepted).toBeGreaterThan(connections * 0.5);
  });
});

describe("listen URLs", () => {
  test("may name several ports and a Unix socket", async () => {
    const path = join(tmpdir(), `keelson-listener-${process.pid}.sock`);
    const { listener } = await both({ urls: ["http://127.0.0.1:0", "http://localhost:0", `unix://${path}`] });
    expect(listener.urls).toHaveLength(3);
    expect(new Set(listener.urls).size).toBe(3);
    const socket = createConnection({ path });
    let text = "";
    socket.on("data", (chunk) => (text += String(chunk)));
    socket.write("GET /unix HTTP/1.1\r\nhost: x\r\n\r\n");
    await until("an answer", () => text.includes("GET /unix"));
    socket.destroy();
  });

  test("a port in use fails all listeners", async () => {
    const { port } = await both();
    const urls = ["http://127.0.0.1:0", `http://127.0.0.1:${port}`];
    await expect(listen({ urls })).rejects.toThrow(`cannot listen on http://127.0.0.1:${port}: `);
  });

  test("an HTTP-only port closes HTTP/2 connections", async () => {
    const http = createHttpServer((_request, response) => response.end("metrics"));
    const listener = await listen({ urls: ["http://127.0.0.1:0"], http });
    closers.push(() => listener.close());
    expect(await (await fetch(listener.urls[0]!)).text()).toBe("metrics");
    const http2 = session(listener.urls[0]!);
    const closed = new Promise<void>((resolve) => http2.on("close", () => resolve()));
    await closed;
  });
});

describe("a port that has no handlers yet", () => {
  const http = () => createHttpServer((request, response) => response.end(`served ${request.url}`));

  test("queues clients, and serves them once handlers are attached", async () => {
    using _pauses = ignorePauses();
    const ports = await bindPorts({ urls: ["http://127.0.0.1:0"], firstByteTimeoutMs: 300 });
    closers.push(() => ports.close());
    const grpc = new GrpcServer({ methods: bindMethods({ kv }) });
    closers.push(() => grpc.stop(0).then(() => {}));
    const [url = ""] = ports.urls;
    const page = fetch(`${url}/early`).then((answer) => answer.text());
    const http2 = session(url);
    const call = raw(http2, grpcHeaders(rangePath), [message(Buffer.from([0x0a, 1, 0x61]))]);
    // This is longer than `firstByteTimeoutMs`, which no longer applies once the first bytes are there.
    await steadySleep(400);
    const listener = ports.open({ grpc, http: http() });
    expect(await page).toBe("served /early");
    expect((await call).status).toBe(0);
    expect(await (await fetch(`${url}/late`)).text()).toBe("served /late");
    expect(listener.counts().timedOut).toBe(0);
    http2.destroy();
  });

  test("drops disconnected clients, and bounds its memory", async () => {
    const ports = await bindPorts({ urls: ["http://127.0.0.1:0"] });
    closers.push(() => ports.close());
    const port = Number(new URL(ports.urls[0]!).port);
    const gone = await tcp(port);
    gone.end("GET /gone HTTP/1.1\r\nhost: x\r\n\r\n");
    await new Promise((resolve) => gone.on("close", resolve).resume());
    const eager = await tcp(port);
    eager.write("POST /eager HTTP/1.1\r\nhost: x\r\ncontent-length: 100000000\r\n\r\n");
    // This is far more than the kernel's buffers hold, so some of it stays here unless the port keeps reading.
    eager.write(Buffer.alloc(64 * 1024 ** 2));
    await Bun.sleep(100);
    expect(eager.writableLength).toBeGreaterThan(0);
    const asked: (string | undefined)[] = [];
    const server = createHttpServer((request, response) => {
      asked.push(request.url);
      response.end();
    });
    let heldBytes = 0;
    server.prependListener("connection", (socket) => (heldBytes += socket.bytesRead));
    const listener = ports.open({ http: server });
    await until("the one that waits is served", () => asked.includes("/eager"));
    expect(heldBytes).toBeWithin(1, 4 * 1024 ** 2);
    expect(asked).toEqual(["/eager"]);
    eager.destroy();
    await until("nobody is left", () => listener.counts().open === 0);
  });

  test("disconnects waiting clients when it is closed", async () => {
    const ports = await bindPorts({ urls: ["http://127.0.0.1:0"] });
    const page = fetch(ports.urls[0]!).then(
      () => "answered",
      () => "cut",
    );
    await Bun.sleep(50);
    await ports.close();
    expect(await page).toBe("cut");
  });
});

test("non-HTTP/2 input is detected at the first byte that differs from the preface", async () => {
  const preface = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "latin1");
  expect(sniff(preface)).toBe("http2");
  await fc.assert(
    fc.property(fc.integer({ min: 0, max: 23 }), fc.integer({ min: 0, max: 255 }), (at, byte) => {
      expect(sniff(preface.subarray(0, at))).toBe("undecided");
      const changed = Buffer.concat([preface.subarray(0, at), Buffer.from([byte])]);
      expect(sniff(changed)).toBe(byte !== preface[at] ? "other" : at === 23 ? "http2" : "undecided");
    }),
  );
});
