/** The client against a server on `node:http2` that misbehaves on purpose. test/terminal has it against real ones. */
import { afterEach, expect, test } from "bun:test";
import { createServer, type IncomingHttpHeaders, type ServerHttp2Stream } from "node:http2";
import { type AddressInfo, createServer as createTcpServer } from "node:net";
import { frame } from "../../test/tools/grpc-client";
import { refusals } from "../base/errors";
import { flag, frameType, writeFrameHeader } from "../proto/http2/protocol";
import { encodeMessage } from "../proto/layout-codec";
import { type ClientOptions, GrpcClient } from "./grpc-client";

const closers: (() => void)[] = [];
afterEach(() => {
  for (const close of closers.splice(0)) close();
});

const key = Buffer.from("k");
const response = (name: string, fields: object) =>
  Buffer.from(frame(encodeMessage(`etcdserverpb.${name}Response`, fields)));

async function clientOf(
  handle: (stream: ServerHttp2Stream, headers: IncomingHttpHeaders) => void,
  options: Partial<ClientOptions> = {},
) {
  const server = createServer().on("stream", (stream: ServerHttp2Stream, headers) => {
    stream.on("error", () => {}).resume();
    stream.respond({ ":status": 200 }, { waitForTrailers: true });
    handle(stream, headers);
  });
  await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
  const client = new GrpcClient({
    endpoints: [`http://127.0.0.1:${(server.address() as AddressInfo).port}`],
    waitsForServer: true,
    ...options,
  });
  closers.push(
    () => client.close(),
    () => server.close(),
  );
  return client;
}

function finish(stream: ServerHttp2Stream, bytes: Buffer, { code, text } = { code: 0, text: "" }): void {
  stream
    .once("wantTrailers", () => stream.sendTrailers({ "grpc-status": code, "grpc-message": text }))
    .end(bytes);
}

test("after a lost connection, a read is retried and a write is not", async () => {
  let calls = 0;
  const client = await clientOf((stream) =>
    ++calls < 3 ? stream.session!.destroy() : finish(stream, response("Range", { count: 7n })),
  );
  await expect(client.call("put", { key })).rejects.toMatchObject({
    definite: false,
    message: expect.stringContaining("may still take effect"),
  });
  expect(calls).toBe(1);
  expect((await client.call("range", { key })).count).toBe(7n);
});

test.each([refusals.invalidAuthToken, { code: 2, text: "auth: revision in header is old" }])(
  "a token is replaced after $text",
  async (refusal) => {
    let logins = 0;
    const client = await clientOf(
      (stream, headers) => {
        if (headers[":path"]!.endsWith("Authenticate"))
          finish(stream, response("Authenticate", { token: `t${++logins}` }));
        else if (headers["token"] === "t2") finish(stream, response("Put", {}));
        else finish(stream, Buffer.alloc(0), refusal);
      },
      { login: { name: "a", password: "b" } },
    );
    await client.call("put", { key });
    expect(logins).toBe(2);
  },
);

test("keys are streamed before the response completes, and a truncated response is an error", async () => {
  const opened = Promise.withResolvers<ServerHttp2Stream>();
  const client = await clientOf((stream) => {
    stream.write(response("Range", { kvs: [{ key }, { key }] }).subarray(0, -1));
    opened.resolve(stream);
  });
  const parts = (await client.stream("range", { key }, { inParts: true }))[Symbol.asyncIterator]();
  expect((await parts.next()).value.kvs).toHaveLength(1);
  finish(await opened.promise, Buffer.alloc(0));
  await expect(parts.next()).rejects.toThrow("truncated");
});

test("an unread stream applies backpressure without blocking other calls", async () => {
  const piece = response("Snapshot", { blob: Buffer.alloc(1024 ** 2) });
  let sent = 0;
  const client = await clientOf((stream, headers) => {
    const send = (): unknown => (++sent < 32 ? stream.write(piece, send) : finish(stream, piece));
    if (headers[":path"]!.endsWith("Snapshot")) send();
    else finish(stream, response("Range", {}));
  });
  const stream = await client.stream("snapshot", {});
  for (let calls = 0; calls < 100; calls++) await client.call("range", { key });
  expect(sent).toBeLessThan(12);
  expect(await Array.fromAsync(stream)).toHaveLength(32);
});

test("a server that violates HTTP/2 fails the call, with the reason", async () => {
  const empty = (type: number, flags: number, id: number) => {
    const bytes = Buffer.alloc(9);
    writeFrameHeader(bytes, 0, 0, type, flags, id);
    return bytes;
  };
  for (const [reason, bytes] of [
    ["unexpected CONTINUATION", empty(frameType.continuation, flag.endHeaders, 1)],
    ["DATA on stream 0", empty(frameType.data, 0, 0)],
    ["PING has an invalid length", empty(frameType.ping, 0, 0)],
  ] as const) {
    const server = createTcpServer((socket) => {
      socket.on("error", () => {}).write(empty(frameType.settings, 0, 0));
      socket.on("data", (chunk: Buffer) => chunk.includes("KV/Put") && socket.write(bytes));
    });
    await new Promise<void>((resolve) => server.listen(0, "127.0.0.1", resolve));
    const client = new GrpcClient({
      endpoints: [`http://127.0.0.1:${(server.address() as AddressInfo).port}`],
    });
    closers.push(
      () => client.close(),
      () => server.close(),
    );
    await expect(client.call("put", { key })).rejects.toThrow(`${reason}; the request may still take effect`);
  }
});

test("a call names Keelson, and its headers may be larger than a frame", async () => {
  const metadata = { padding: "x".repeat(40_000) };
  let seen: IncomingHttpHeaders | undefined;
  const client = await clientOf((stream, headers) => {
    seen = headers;
    finish(stream, response("Range", {}));
  });
  await client.call("range", { key }, { metadata });
  expect(seen).toMatchObject({ ...metadata, "user-agent": expect.stringMatching(/^keelson\/\d/) });
});
