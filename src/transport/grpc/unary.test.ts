import { expect, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { gunzipSync } from "node:zlib";
import type { Call } from "../../api/call";
import { bindMethods } from "../../api/methods";
import { unreadResponses } from "../../base/byte-budget";
import { GrpcCode, refuse } from "../../base/errors";
import { EncodedMessage } from "../../proto/encoded-message";
import { prefixBytes } from "./frames";
import { grpcHeaders, message, raw, type Running, session, start } from "./test-support";

test.each([
  { encoding: "identity", expectedReleases: 1 },
  { encoding: "gzip", expectedReleases: 0 },
])("a response is not released while it is needed: $encoding", async ({ encoding, expectedReleases }) => {
  // It takes many flow control windows.
  const content = randomBytes(2_000_000);
  let releases = 0;
  const range = () => {
    const chunk = Buffer.from(content);
    return new EncodedMessage([chunk], () => {
      releases++;
      chunk.fill(0);
    });
  };
  const running = await start({ methods: bindMethods({ kv: { range } }) });
  const client = session(running.url);
  try {
    const headers = grpcHeaders("/etcdserverpb.KV/Range", { "grpc-encoding": encoding });
    const body = (await raw(client, headers, [message(new Uint8Array(0))])).body.subarray(prefixBytes);
    expect(content.equals(encoding === "gzip" ? gunzipSync(body) : body)).toBe(true);
    expect(releases).toBe(expectedReleases);
  } finally {
    client.destroy();
    await running.close();
  }
});

/** Makes a call whose handler streams `content` through a reused buffer. `beforeEnd` runs before the last part. */
async function inParts(content: Buffer, beforeEnd: (running: Running) => unknown) {
  const range = async (_request: unknown, { partSender }: Call) => {
    const part = Buffer.alloc(content.length / 10);
    partSender!.beginParts(content.length, part.length);
    for (let at = 0; at < 9; at++) {
      content.copy(part, 0, at * part.length);
      await partSender!.sendPart(part);
    }
    await beforeEnd(running);
    return new EncodedMessage([content.subarray(-part.length)]);
  };
  const logged: unknown[] = [];
  const running = await start({
    methods: bindMethods({ kv: { range } }),
    log: (level, _text, fields) => void (level === "warn" && logged.push(fields)),
  });
  const client = session(running.url);
  const unreadBefore = unreadResponses.total;
  try {
    const answer = await raw(client, grpcHeaders("/etcdserverpb.KV/Range"), [message(new Uint8Array(0))]);
    expect(unreadResponses.total).toBe(unreadBefore);
    return { ...answer, logged };
  } finally {
    client.destroy();
    await running.close();
  }
}

test("parts arrive as one message", async () => {
  const content = randomBytes(1_000_000);
  const { body, status } = await inParts(content, () => {});
  expect([body.equals(message(content)), status]).toEqual([true, GrpcCode.ok]);
});

test("an error between parts leaves the message incomplete, and is sent and logged", async () => {
  const { body, status, logged } = await inParts(Buffer.alloc(1_000), () =>
    Promise.reject(refuse("compacted")),
  );
  expect([body.readUInt32BE(1), body.length - prefixBytes, status]).toEqual([
    1_000,
    900,
    GrpcCode.outOfRange,
  ]);
  expect(logged).toMatchObject([{ error: refuse("compacted").message }]);
});

test("a server that stops between parts closes the connection without a status, so that the client retries", async () => {
  const { body, status } = await inParts(Buffer.alloc(1_000), ({ server }) => server.stop(0));
  expect([body.length - prefixBytes, status]).toEqual([900, undefined]);
});
