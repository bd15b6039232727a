/** Tests with clients that do not read large answers. */
import { expect, test } from "bun:test";
import type { IncomingMessage, ServerResponse } from "node:http";
import { Duplex } from "node:stream";
import { runHttpServer } from "../test-support";
import { WaitingAnswers } from "./waiting-answers";
import { until } from "../../../../test/tools/until";

/** A socket whose client reads nothing until `takeAll` is called. */
class StuckSocket extends Duplex {
  takeAll = (): void => {};
  constructor() {
    super({ writableHighWaterMark: 100 });
  }
  override _read(): void {}
  override _write(_chunk: Buffer, _encoding: BufferEncoding, done: () => void): void {
    this.takeAll = done;
  }
}

test("buffered responses are counted until read or disconnected, and the oldest is evicted", async () => {
  let nowMs = 0;
  const waiting = new WaitingAnswers(250, () => nowMs);
  const sockets = [new StuckSocket(), new StuckSocket(), new StuckSocket()] as const;
  for (const socket of sockets) {
    socket.write(Buffer.alloc(100));
    waiting.count(socket);
    // A second call for the same socket counts nothing more.
    waiting.count(socket);
  }
  expect([waiting.bytes, waiting.isFull()]).toEqual([300, true]);
  nowMs = 10_000;
  expect(waiting.isFull()).toBe(false);
  expect(sockets.map(({ destroyed }) => destroyed)).toEqual([true, false, false]);
  sockets[1].takeAll();
  await new Promise((resolve) => setImmediate(resolve));
  expect(waiting.bytes).toBe(100);
  sockets[2].destroy();
  await new Promise((resolve) => setImmediate(resolve));
  expect(waiting.bytes).toBe(0);
});

test("the small tail of a long response is not counted, since its delivery cannot be observed", async () => {
  const waiting = new WaitingAnswers(250);
  const socket = new StuckSocket();
  socket.write(Buffer.alloc(99));
  waiting.count(socket);
  socket.takeAll();
  await new Promise((resolve) => setImmediate(resolve));
  expect([socket.writableLength, waiting.bytes]).toEqual([0, 0]);
});

test("with too many unread responses, large reads are rejected until they drain, but probes are not", async () => {
  const value = Buffer.alloc(12 * 1024 ** 2);
  const waiting = new WaitingAnswers(8 * 1024 ** 2);
  const httpServer = await runHttpServer(
    {},
    {
      waiting,
      rest: {
        owns: (target) => target === "/value",
        async handle(_request: IncomingMessage, response: ServerResponse) {
          response.end(value);
        },
      },
    },
  );
  const reader = await httpServer.connect();
  reader.pause();
  reader.write("GET /value HTTP/1.1\r\nHost: x\r\n\r\n");
  const statusOf = async (path: string, method = "GET"): Promise<number> =>
    (await fetch(httpServer.url + path, { method })).status;
  await until("too much waits", () => waiting.isFull("127.0.0.1:1"));
  expect(waiting.isFull("192.0.2.1:1")).toBe(false);
  const refused = (method: string, body: Uint8Array) =>
    waiting.refusalOf({ method, remote: "127.0.0.1:1" }, { body })?.status;
  const small = value.subarray(0, 1_000);
  expect([refused("GET", value), refused("GET", small), refused("PUT", value)]).toEqual([
    429,
    undefined,
    undefined,
  ]);
  const range = await fetch(`${httpServer.url}/v3/kv/range`, { method: "POST", body: "{}" });
  expect([range.status, await range.json()]).toEqual([
    429,
    { code: 8, message: "etcdserver: too many requests" },
  ]);
  expect(await statusOf("/health")).toBe(200);
  // Writes are not refused, because their answers are small. Status 501, because the test has no KV service.
  expect(await statusOf("/v3/kv/put", "POST")).toBe(501);
  reader.destroy();
  await until("nothing waits", () => waiting.bytes === 0);
  expect(await statusOf("/v3/kv/range", "POST")).toBe(501);
  await httpServer.close();
});
