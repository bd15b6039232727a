/** Tests with a client that sends thousands of requests at once. */
import { expect, test } from "bun:test";
import { Duplex } from "node:stream";
import fc from "fast-check";
import { ConnectionDeadlines, timeoutsDefault } from "./connection-deadlines";
import { createHttpServer } from "./http-server";
import { cutBehindHeads } from "./paced-reading";
import { WaitingAnswers } from "./waiting-answers";

test("pipelined requests start a few at a time, and are all answered in order", async () => {
  let parsed = 0;
  const asked: string[] = [];
  const server = createHttpServer(
    {
      headerBytesMax: 65_536,
      deadlines: new ConnectionDeadlines(timeoutsDefault),
      waiting: new WaitingAnswers(),
    },
    (request, response) => {
      asked.push(request.url!);
      setImmediate(() => response.end(request.url));
    },
  );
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

test("input split after request heads reassembles unchanged, and bodies are not split", () => {
  fc.assert(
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
