import { expect, test } from "bun:test";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { readSocket } from "./read-socket";

test("all bytes arrive in order before the end, and none during a pause", async () => {
  const sent = Buffer.from(Uint32Array.from({ length: 4 * 1024 ** 2 }, (_, at) => at).buffer);
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  connect((server.address() as AddressInfo).port, "127.0.0.1").end(sent.subarray(4));
  const [socket] = (await once(server, "connection")) as [Socket];
  socket.unshift(sent.subarray(0, 4));
  const chunks: Buffer[] = [];
  const seen = { duringPause: 0, throughStream: 0 };
  readSocket(socket, (chunk) => {
    if (socket.isPaused()) seen.duringPause++;
    if (chunks.push(chunk) % 5 !== 0) return;
    socket.pause();
    setTimeout(() => socket.resume(), 5);
  });
  socket.on("data", () => seen.throughStream++);
  await once(socket, "end");
  server.close();
  expect(Buffer.concat(chunks).equals(sent)).toBe(true);
  expect(seen.duringPause).toBe(0);
  expect(seen.throughStream).toBeLessThan(chunks.length);
});
