/** Tests with WebSocket clients that do not behave as they should. */
import { expect, test } from "bun:test";
import type { IncomingMessage } from "node:http";
import { Duplex, type Writable } from "node:stream";
import { silentLogger } from "../../base/log";
import type { Gateway } from "./gateway";
import { Opcode } from "./web-socket-frames";
import { webSockets } from "./web-socket";
import { withinDeadline } from "../../../test/tools/deadline";

/** A socket whose client reads either everything or nothing. */
class ClientSocket extends Duplex {
  taken = 0;
  readonly chunks: Buffer[] = [];

  constructor(readonly takes: boolean) {
    super({ allowHalfOpen: true });
  }
  override _read(): void {}
  override _write(chunk: Buffer, _encoding: BufferEncoding, done: () => void): void {
    this.taken += chunk.length;
    this.chunks.push(chunk);
    if (this.takes) done();
  }
}

const key = Buffer.alloc(16).toString("base64");

/**
 * Opens a WebSocket on this socket. By default, the gateway behind it reads all messages and answers nothing.
 */
function open(
  socket: ClientSocket,
  handle = (request: IncomingMessage): void => void request.resume(),
): void {
  const gateway = { handle, bodyBytesMax: 8 * 1024 ** 2 } as unknown as Gateway;
  const headers = { "sec-websocket-key": key, "sec-websocket-version": "13" };
  const request = { url: "/v3/watch", headers } as unknown as IncomingMessage;
  webSockets({ gateway, log: silentLogger, denial: () => undefined }).take(request, socket, Buffer.alloc(0));
}

const turns = async (count: number): Promise<void> => {
  for (let at = 0; at < count; at++) await new Promise((resolve) => setImmediate(resolve));
};

test("reading pauses for a client that does not read its pongs", async () => {
  const socket = new ClientSocket(false);
  open(socket);
  const pings = Buffer.alloc(131 * 500, Buffer.from([0x89, 0xfd, 0, 0, 0, 0, ...Buffer.alloc(125, "x")]));
  for (let at = 0; at < 200; at++) {
    socket.push(pings);
    await turns(1);
  }
  expect(socket.isPaused()).toBe(true);
  expect(socket.writableLength).toBeLessThan(200_000);
  socket.destroy();
});

test("a client that violates the protocol is disconnected, whatever it sends next", async () => {
  const socket = new ClientSocket(true);
  open(socket);
  socket.push(Buffer.from([0x81, 0x01, 0x61]));
  for (let at = 0; at < 100; at++) {
    socket.push(Buffer.alloc(65_536));
    await turns(1);
  }
  expect(socket.readableLength).toBe(0);
  expect(socket.writableEnded).toBe(true);
  for (let looks = 0; looks < 300 && !socket.destroyed; looks++) await Bun.sleep(10);
  expect(socket.destroyed).toBe(true);
});

test("a subprotocol header with very many spaces is parsed quickly", async () => {
  const socket = new ClientSocket(true);
  const headers = {
    "sec-websocket-key": key,
    "sec-websocket-version": "13",
    "sec-websocket-protocol": `Bearer${" ".repeat(200_000)}x`,
  };
  const request = { url: "/v3/watch", headers } as unknown as IncomingMessage;
  const gateway = { handle: () => {}, bodyBytesMax: 1_000 } as unknown as Gateway;
  const sockets = webSockets({ gateway, log: silentLogger, denial: () => undefined });
  // A regular expression that starts again at each space would need tens of seconds.
  await withinDeadline(2_000, () => sockets.take(request, socket, Buffer.alloc(0)));
  expect(socket.taken).toBeGreaterThan(0);
});

/** The messages that the server has sent, and the number of frames of each. */
function messagesOf(socket: ClientSocket): { text: string; fragments: number }[] {
  const bytes = Buffer.concat(socket.chunks);
  const messages: { text: string; fragments: number }[] = [];
  let pieces: Buffer[] = [];
  for (let at = bytes.indexOf("\r\n\r\n") + 4; at < bytes.length;) {
    const final = (bytes[at]! & 0x80) !== 0;
    const opcode = bytes[at]! & 0x0f;
    let length = bytes[at + 1]!;
    at += 2;
    if (length === 126) length = bytes.readUInt16BE((at += 2) - 2);
    else if (length === 127) length = Number(bytes.readBigUInt64BE((at += 8) - 8));
    expect(opcode).toBe(pieces.length > 0 ? Opcode.continuation : opcode);
    if (opcode === Opcode.close) break;
    pieces.push(bytes.subarray(at, at + length));
    at += length;
    if (!final) continue;
    messages.push({ text: Buffer.concat(pieces).toString(), fragments: pieces.length });
    pieces = [];
  }
  return messages;
}

test("each line is a message, and a long one is sent in fragments without being joined", async () => {
  const socket = new ClientSocket(true);
  let answer: Writable | undefined;
  open(socket, ((_request: IncomingMessage, response: Writable) => {
    answer = response;
  }) as never);
  answer!.write('{"a":1}\n{"b":"\u00fc"}\n');
  answer!.write('{"c":');
  const piece = "x".repeat(64 * 1024);
  for (let sent = 0; sent < 800; sent++) answer!.write(piece);
  answer!.write('"}\n{"d"');
  answer!.end(":1}");
  for (let looks = 0; looks < 2_000 && !socket.writableFinished; looks++) await Bun.sleep(5);
  const messages = messagesOf(socket);
  expect(messages.map(({ text }) => text.length)).toEqual([7, 9, 5 + 800 * piece.length + 2, 7]);
  expect(messages[1]).toEqual({ text: '{"b":"\u00fc"}', fragments: 1 });
  // The line was sent in pieces. Joining all 52 MB again for each new piece would take six seconds.
  expect(messages[2]!.fragments).toBeGreaterThan(700);
  expect(messages[3]!.text).toBe('{"d":1}');
});

test("an aborted response does not look complete", async () => {
  const socket = new ClientSocket(true);
  let answer: Writable | undefined;
  open(socket, ((_request: IncomingMessage, response: Writable) => {
    answer = response;
  }) as never);
  answer!.write('{"a":');
  answer!.destroy();
  await turns(5);
  expect(socket.destroyed).toBe(true);
  expect(messagesOf(socket)).toEqual([]);
});

test("responses after a client's close frame are dropped without resetting the connection", async () => {
  const socket = new ClientSocket(true);
  let answer: Writable | undefined;
  open(socket, ((_request: IncomingMessage, response: Writable) => {
    answer = response;
  }) as never);
  socket.push(Buffer.from([0x88, 0x82, 0, 0, 0, 0, 0x03, 0xe8]));
  await turns(5);
  answer!.write('{"a":1}\n');
  await turns(5);
  expect(socket.destroyed).toBe(false);
  expect(socket.chunks.at(-1)).toEqual(Buffer.from([0x88, 0x02, 0x03, 0xe8]));
  socket.destroy();
});

test("a gateway failure closes one connection, and does not crash the process", async () => {
  const socket = new ClientSocket(true);
  open(socket, () => {
    throw new Error("unexpected");
  });
  expect(socket.destroyed).toBe(true);
});
