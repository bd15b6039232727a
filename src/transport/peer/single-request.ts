/**
 * Plain HTTP/1.1 for the peer port and for a waiting member. Each connection gets one answer to one small request
 * and is then closed. Pipelined requests are ignored.
 */
import { STATUS_CODES } from "node:http";
import type { Socket } from "node:net";
import type { Duplex } from "node:stream";
import type { HttpServerLike } from "../listener";
import { pageHeadBytesMax, pageLingerBytesMax, pageLingerMs, pageTimeoutMs } from "./limits";
import { SocketReader } from "./socket-reader";

export interface PageRequest {
  readonly method: string;
  /** The path without the query. */
  readonly path: string;
  readonly address: string;
  readonly socket: Duplex;
  header(name: string): string | undefined;
  /** Reads a body of this length. Call it before awaiting anything else. */
  body(bytes: number): Promise<Buffer>;
  /** Accepts a protocol upgrade and returns the socket. After calling this, the handler must return undefined. */
  takeOver(): Duplex;
}

export type PageOutcome = PageAnswer | Promise<PageAnswer> | undefined;

export interface PageAnswer {
  readonly status: number;
  readonly headers: readonly (readonly [name: string, value: string])[];
  readonly body: Uint8Array;
}

interface ServerParts {
  /** Returns the response to a request, or undefined after calling `request.takeOver()`. */
  answer(request: PageRequest): PageOutcome;
  /** Called when the first bytes are neither HTTP/2 nor HTTP/1.1. */
  malformed(address: string): void;
}

const requestLine = /^([A-Z]{1,32}) (\S+) HTTP\/1\.[01]$/;
/** Matches an incomplete request line that could still become valid, such as "GE" or "GET /mem". */
const beginning = /^[A-Z]{1,32}(?: |$)/;

export function createSingleRequestServer(parts: ServerParts): HttpServerLike {
  return {
    emit(_event, socket) {
      serveOne(socket, parts);
      return true;
    },
  };
}

function serveOne(socket: Duplex, { answer, malformed }: ServerParts): void {
  const address = (socket as Socket).remoteAddress ?? "unknown";
  let head = "";
  let readBytes = 0;
  let answered = false;
  let timer = setTimeout(() => socket.destroy(), pageTimeoutMs);
  const stopTimer = (): void => clearTimeout(timer);
  const end = (bytes: Buffer): void => {
    answered = true;
    if (socket.destroyed) return;
    socket.end(bytes);
    clearTimeout(timer);
    // Keep reading for a while. Closing with unread input causes a TCP reset, which can lose the response.
    timer = setTimeout(() => socket.destroy(), pageLingerMs);
  };
  const onData = (chunk: Buffer): void => {
    readBytes += chunk.length;
    if (answered) {
      if (readBytes > pageLingerBytesMax) socket.destroy();
      return;
    }
    const headBytesBefore = head.length;
    head += chunk.toString("latin1", 0, pageHeadBytesMax - head.length);
    const complete = head.includes("\r\n\r\n");
    const [line = ""] = head.split("\r\n", 1);
    const [, method, target] = requestLine.exec(line) ?? [];
    const fits = head.length > line.length ? method !== undefined : beginning.test(line);
    if (!fits || (!complete && head.length >= pageHeadBytesMax)) {
      malformed(address);
      end(Buffer.from("HTTP/1.1 400 Bad Request\r\nConnection: close\r\nContent-Length: 0\r\n\r\n"));
    } else if (complete) {
      head = head.slice(0, head.indexOf("\r\n\r\n") + 4);
      answered = true;
      const request: PageRequest = {
        method: method!,
        path: target!.split("?", 1)[0]!,
        address,
        socket,
        header: (name) => headerOf(head, name),
        async body(bytes) {
          using reader = new SocketReader(socket, bytes, chunk.subarray(head.length - headBytesBefore));
          const body = await reader.bytes(bytes);
          // The handler limits its own time.
          stopTimer();
          return body;
        },
        takeOver() {
          stopTimer();
          socket.removeListener("close", stopTimer);
          socket.removeListener("data", onData);
          socket.write(
            "HTTP/1.1 101 Switching Protocols\r\nConnection: upgrade\r\nUpgrade: keelson-peer\r\n\r\n",
          );
          return socket;
        },
      };
      const page = answer(request);
      const send = (ready: PageAnswer) => end(written(request.method, ready));
      if (page instanceof Promise) page.then(send, () => socket.destroy());
      else if (page !== undefined) send(page);
    }
  };
  socket.on("error", () => {});
  socket.on("close", stopTimer);
  socket.on("data", onData);
}

/** The value of a header, from a complete head. */
export function headerOf(head: string, name: string): string | undefined {
  const line = head.split("\r\n").find((one) => one.toLowerCase().startsWith(`${name}:`));
  return line?.slice(name.length + 1).trim();
}

function written(method: string, { status, headers, body }: PageAnswer): Buffer {
  const fields = [
    ...headers,
    ["date", new Date().toUTCString()],
    ["connection", "close"],
    ["content-length", String(body.length)],
  ];
  const lines = fields.map(([name, value]) => `${name}: ${value}\r\n`).join("");
  const head = Buffer.from(`HTTP/1.1 ${status} ${STATUS_CODES[status] ?? ""}\r\n${lines}\r\n`, "latin1");
  return method === "HEAD" ? head : Buffer.concat([head, body]);
}
