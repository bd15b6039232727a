import { expect, spyOn, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { PassThrough } from "node:stream";
import { writeSocket } from "./write-socket";

test("bytes bypass the stream until the kernel is full, and arrive in order", async () => {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const reader = connect((server.address() as AddressInfo).port, "127.0.0.1");
  const [socket] = (await once(server, "connection")) as [Socket];
  const write = spyOn(socket, "write");
  const large = randomBytes(32 * 1024 ** 2);
  expect(writeSocket(socket, Buffer.from("first, unused"), 5)).toBe(true);
  expect(write).not.toHaveBeenCalled();
  expect(writeSocket(socket, large)).toBe(false);
  expect(writeSocket(socket, Buffer.from("queued"))).toBe(false);
  const read = reader.toArray();
  await once(socket, "drain");
  writeSocket(socket, Buffer.from("last"));
  socket.end();
  const whole = Buffer.concat([Buffer.from("first"), large, Buffer.from("queuedlast")]);
  expect(Buffer.concat(await read).equals(whole)).toBe(true);
  server.close();
});

test("a stream without a handle gets the bytes too", () => {
  const stream = new PassThrough();
  expect(writeSocket(stream, Buffer.from("abc"), 2)).toBe(true);
  expect(String(stream.read())).toBe("ab");
});
