/** Tests with a client that sends more than the server reads. */
import { expect, test } from "bun:test";
import { once } from "node:events";
import type { IncomingMessage } from "node:http";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { Duplex } from "node:stream";
import * as fc from "fast-check";
import { until } from "../../../../test/tools/until";
import { ConnectionDeadlines, timeoutsDefault } from "./connection-deadlines";
import { createHttpServer } from "./http-server";
import { cutBehindHeads } from "./paced-reading";
import { WaitingAnswers } from "./waiting-answers";

type Serve = Parameters<typeof createHttpServer>[1];

function serverWith(serve: Serve) {
  const deadlines = new ConnectionDeadlines(timeoutsDefault);
  return createHttpServer({ headerBytesMax: 65_536, deadlines, waiting: new WaitingAnswers() }, serve);
}

/** A TCP connection to an HTTP server that collects its requests. By default it neither reads nor answers them. */
async function connectionTo(serve: Serve = () => {}) {
  const requests: IncomingMessage[] = [];
  const http = serverWith(serve).on("request", (request) => requests.push(request));
  const server = createServer((socket) => http.emit("connection", socket)).listen(0, "127.0.0.1");
  await once(server, "listening");
  const client = connect((server.address() as AddressInfo).port, "127.0.0.1").on("error", () => {});
  const [accepted] = (await once(server, "connection")) as [Socket];
  server.close();
  return {
    requests,
    client,
    accepted,
    [Symbol.dispose]() {
      client.destroy();
      accepted.destroy();
    },
  };
}

const manyRequests = "GET / HTTP/1.1\r\nHost: a\r\n\r\n".repeat(3_000);

test("a TCP connection is paused while pipelined requests wait", async () => {
  using server = await connectionTo();
  const { requests, client, accepted } = server;
  client.write(manyRequests);
  await until("the socket is paused", () => accepted.isPaused());
  for (let round = 0; round < 10; round++) {
    accepted.resume();
    await Bun.sleep(1);
  }
  expect(requests.length).toBeWithin(16, 50);
  expect(accepted.destroyed).toBe(false);
});

test("requests that are put back into a flowing socket keep their order", async () => {
  using server = await connectionTo();
  const { requests, client, accepted } = server;
  const request = (path: string) => `GET ${path} HTTP/1.1\r\nHost: a\r\nCookie: ${"c".repeat(600)}\r\n\r\n`;
  client.write(request("/1"));
  await until("the socket flows", () => requests.length === 1);
  accepted.unshift(Buffer.from(request("/2") + request("/3")));
  await until("all requests are parsed", () => requests.length === 3);
  expect(requests.map(({ url }) => url)).toEqual(["/1", "/2", "/3"]);
});

test("a connection is closed if the runtime parses pipelined requests without a pause", async () => {
  using server = await connectionTo();
  server.accepted.emit("data", Buffer.from(manyRequests));
  expect(server.accepted.destroyed).toBe(true);
});

test("a request body that nobody reads pauses its socket", async () => {
  using server = await connectionTo();
  const { requests, client, accepted } = server;
  const bodyBytes = 32 * 1024 ** 2;
  client.write(`PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: ${bodyBytes}\r\n\r\n`);
  client.write(Buffer.alloc(bodyBytes));
  await until("the socket is paused", () => accepted.isPaused());
  await Bun.sleep(200);
  const request = requests[0]!;
  expect(request.readableLength + accepted.readableLength).toBeLessThan(bodyBytes / 8);
  let receivedBytes = 0;
  for await (const chunk of request) receivedBytes += (chunk as Buffer).length;
  expect(receivedBytes).toBe(bodyBytes);
});

test("a connection stays open after its last response while the client is still sending", async () => {
  using server = await connectionTo((_request, response) => response.setHeader("connection", "close").end());
  const { client, accepted } = server;
  client.allowHalfOpen = true;
  client.resume().write("PUT / HTTP/1.1\r\nHost: a\r\nContent-Length: 100\r\n\r\nx");
  await once(client, "end");
  await Bun.sleep(20);
  expect(accepted.destroyed).toBe(false);
});

test("pipelined requests start a few at a time, and are all answered in order", async () => {
  let parsed = 0;
  const asked: string[] = [];
  const server = serverWith((request, response) => {
    asked.push(request.url!);
    setImmediate(() => response.end(request.url));
  });
  server.on("request", () => parsed++);
  let answers = "";
  const socket = new Duplex({
    read: () => {},
    write: (chunk, _encoding, done) => done(void (answers += String(chunk))),
  });
  const requests = 3_000;
  const urls = Array.from({ length: requests }, (_, at) => `/${at}`);
  const ahead = Buffer.from(urls.map((url) => `GET ${url} HTTP/1.1\r\nHost: x\r\n\r\n`).join(""));
  server.emit("connection", socket);
  // Some requests were received before the server got the connection, the others come later.
  socket.pause();
  socket.unshift(ahead.subarray(0, 50_000));
  socket.resume();
  socket.push(ahead.subarray(50_000));
  let mostAtOnce = 0;
  while (asked.length < requests) {
    const before = parsed;
    await new Promise((resolve) => setImmediate(resolve));
    mostAtOnce = Math.max(mostAtOnce, parsed - before);
  }
  expect(mostAtOnce).toBeLessThan(50);
  expect(asked).toEqual(urls);
  await new Promise((resolve) => setImmediate(resolve));
  expect([...answers.matchAll(/\/\d+(?=HTTP|$)/g)].map(String)).toEqual(urls);
  socket.destroy();
});

test("input split after request heads reassembles unchanged, and bodies are not split", async () => {
  await fc.assert(
    fc.property(
      fc.array(fc.oneof(fc.constant("\r\n\r\n"), fc.constant("x".repeat(300)), fc.string()), {
        maxLength: 40,
      }),
      (parts) => {
        const chunk = Buffer.from(parts.join(""));
        const pieces = cutBehindHeads(chunk);
        expect(Buffer.concat(pieces).equals(chunk)).toBe(true);
        for (const piece of pieces.slice(0, -1)) {
          expect(piece.length).toBeGreaterThanOrEqual(512);
          expect(Buffer.from(piece).subarray(-4).toString()).toBe("\r\n\r\n");
          expect(Buffer.from(piece).indexOf("\r\n\r\n", 508)).toBe(piece.length - 4);
        }
      },
    ),
  );
  const body = Buffer.alloc(100_000, "x");
  expect(cutBehindHeads(body)).toEqual([body]);
});
