import { describe, expect, spyOn, test } from "bun:test";
import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { type AddressInfo, connect, createServer, type Socket } from "node:net";
import { connect as connectTls, createServer as createTlsServer } from "node:tls";
import { makeCertificate } from "../../base/crypto/certificate";
import { NodeSocket, readSocket } from "./node-socket";

/** Returns the server's and the client's socket. TLS starts on an accepted socket, as in the listener. */
async function connected(isSecure: boolean): Promise<Socket[]> {
  const server = createServer().listen(0, "127.0.0.1");
  await once(server, "listening");
  const address = { host: "127.0.0.1", port: (server.address() as AddressInfo).port };
  const client = isSecure ? connectTls({ ...address, rejectUnauthorized: false }) : connect(address);
  const ready = once(client, isSecure ? "secureConnect" : "connect");
  let [accepted] = await once(server, "connection");
  server.close();
  if (isSecure) {
    const period = { from: new Date(), until: new Date(Date.now() + 60_000) };
    const { certificate, key } = makeCertificate({ commonName: "test", uses: ["server"], ...period });
    const acceptor = createTlsServer({ cert: certificate, key });
    acceptor.emit("connection", accepted);
    [accepted] = await once(acceptor, "secureConnection");
  }
  await ready;
  return [accepted, client];
}

describe.each([
  ["a TCP server", false, 0],
  ["a TLS server", true, 0],
  ["a TLS client", true, 1],
])("from %s", (_, isSecure, position) => {
  test("bytes bypass the streams until the reader pauses, and arrive in order", async () => {
    const sockets = await connected(isSecure);
    const [writer, reader] = [sockets[position]!, sockets[1 - position]!];
    const chunks: Buffer[] = [];
    const seen = { writes: 0, drains: 0, duringPause: 0, dataEvents: 0 };
    readSocket(reader, (chunk) => {
      if (reader.isPaused()) seen.duringPause++;
      if (chunks.push(chunk) % 7 !== 0) return;
      reader.pause();
      setTimeout(() => reader.resume(), 2);
    });
    reader.on("data", () => seen.dataEvents++);
    const streamWrites = spyOn(writer, "write");
    const socket = new NodeSocket(writer);
    const sent = randomBytes(24 * 1024 ** 2);
    const reused = Buffer.alloc(100_000);
    for (let at = 0; at < sent.length; seen.writes++) {
      const length = sent.copy(reused, 0, at, at + 1 + ((seen.writes * 7_919) % reused.length));
      at += length;
      if (socket.write(reused, length) || socket.queuedBytes === 0) continue;
      seen.drains++;
      await once(writer, "drain");
    }
    socket.end(() => {});
    await once(reader, "end");
    expect(Buffer.concat(chunks).equals(sent)).toBe(true);
    expect(seen.duringPause).toBe(0);
    expect(seen.drains).toBeGreaterThan(0);
    expect(seen.dataEvents).toBeLessThan(chunks.length);
    expect(streamWrites.mock.calls.length).toBeLessThan(seen.writes / 2);
  });
});
