/**
 * Serves the gateway's streaming calls over WebSockets, as etcd's proxy does. Each text message from the client is one
 * JSON request. Each line of the response is sent as one text message.
 */
import { createHash } from "node:crypto";
import { type IncomingHttpHeaders, type IncomingMessage, type ServerResponse, STATUS_CODES } from "node:http";
import type { Duplex } from "node:stream";
import type { Logger } from "../../base/log";
import type { Denial } from "../http/access/browser-access";
import type { Upgrades } from "../http/connection/http-server";
import { splitTarget } from "../http/target";
import type { Gateway } from "./gateway";
import { closeCodeOf, encodeFrame, FrameError, FrameReader, Opcode } from "./web-socket-frames";
import { closeWith, LineMessages, MessageBody } from "./web-socket-messages";

const acceptSuffix = "258EAFA5-E914-47DA-95CA-C5AB0DC85B11";
/** After a refused handshake, the client gets this much time to read the error response. */
const decliningMs = 1_000;
const newline = Buffer.from("\n");

interface WebSocketOptions {
  readonly gateway: Gateway;
  readonly log: Logger;
  /** Why a handshake is refused. Undefined when it is allowed. */
  readonly denial: (request: IncomingMessage) => Denial | undefined;
}

/** Accepts WebSocket handshakes. They may come after other requests on the same connection. */
export function webSockets({ gateway, log, denial }: WebSocketOptions): Upgrades {
  return {
    takes: ({ method, url = "", headers }) =>
      method === "GET" &&
      /(?:^|,)\s*websocket\s*(?:,|$)/i.test(headers.upgrade ?? "") &&
      /^\/v3(?:beta)?\//.test(splitTarget(url)?.path ?? ""),

    take(request, socket, head): void {
      socket.on("error", () => socket.destroy());
      try {
        shakeHands(request, socket, head);
      } catch (error) {
        log.error("WebSocket handshake failed", { error });
        socket.destroy();
      }
    },
  };

  function shakeHands(request: IncomingMessage, socket: Duplex, head: Buffer): void {
    const { url = "", headers } = request;
    const denied = denial(request);
    if (denied !== undefined) {
      decline(socket, denied.status, denied.text);
      return;
    }
    const key = headers["sec-websocket-key"] ?? "";
    if (headers["sec-websocket-version"] !== "13") {
      decline(socket, 426, "Only WebSocket version 13 is supported.", "Sec-WebSocket-Version: 13\r\n");
      return;
    }
    if (Buffer.from(key, "base64").length !== 16) {
      decline(socket, 400, "Sec-WebSocket-Key must be 16 bytes, encoded in base64.");
      return;
    }
    const [protocol, token] = (headers["sec-websocket-protocol"] ?? "").split(",").map((part) => part.trim());
    const accept = createHash("sha1")
      .update(key + acceptSuffix)
      .digest("base64");
    socket.write(
      [
        "HTTP/1.1 101 Switching Protocols",
        "Upgrade: websocket",
        "Connection: Upgrade",
        `Sec-WebSocket-Accept: ${accept}`,
        ...(protocol === "Bearer" ? ["Sec-WebSocket-Protocol: Bearer"] : []),
        "\r\n",
      ].join("\r\n"),
    );
    // Browsers cannot set headers for a WebSocket, so etcd takes the token from the sub-protocol.
    const authorized =
      protocol === "Bearer" && token !== undefined
        ? { ...headers, authorization: `Bearer ${token}` }
        : headers;
    serve(gateway, splitTarget(url)!.path, authorized, socket, head);
  }
}

function decline(socket: Duplex, status: number, text: string, more = ""): void {
  setTimeout(() => socket.destroy(), decliningMs).unref();
  const head = `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\nContent-Type: text/plain; charset=utf-8\r\n`;
  socket.end(
    `${head}Content-Length: ${Buffer.byteLength(text) + 1}\r\n${more}Connection: close\r\n\r\n${text}\n`,
  );
}

function serve(
  gateway: Gateway,
  path: string,
  headers: IncomingHttpHeaders,
  socket: Duplex,
  head: Buffer,
): void {
  const body = new MessageBody(headers, socket);
  const answer = new LineMessages(socket);
  const reader = new FrameReader(gateway.bodyBytesMax);
  const full = new Set<Duplex>();
  /** Stops reading from the client until `receiver` has emptied its buffer. */
  const waitFor = (receiver: Duplex): void => {
    if (full.has(receiver)) return;
    full.add(receiver);
    socket.pause();
    receiver.once("drain", () => {
      full.delete(receiver);
      if (full.size === 0) socket.resume();
    });
  };
  /** Ends the connection, and discards any further data from the client. */
  const hangUp = (code: number | undefined): void => {
    closeWith(socket, code);
    socket.removeListener("data", receive);
    socket.resume();
  };
  const receive = (chunk: Buffer): void => {
    try {
      for (const { opcode, final, payload } of reader.push(chunk)) {
        if (opcode === Opcode.close) {
          hangUp(closeCodeOf(payload));
          return;
        }
        if (opcode === Opcode.ping) {
          if (!socket.write(encodeFrame(Opcode.pong, payload))) waitFor(socket);
        } else if (opcode !== Opcode.pong) {
          if (!body.write(final ? Buffer.concat([payload, newline]) : payload)) waitFor(body);
        }
      }
    } catch (error) {
      hangUp(error instanceof FrameError ? error.closeCode : 1011);
    }
  };
  socket.on("data", receive);
  socket.on("end", () => socket.end());
  socket.on("close", () => {
    body.destroy();
    answer.destroy();
  });
  answer.on("error", () => socket.destroy());
  // Abort the connection if the response was cut short, so that the client does not mistake it for a complete one.
  answer.on("close", () => {
    if (!answer.writableFinished) socket.destroy();
  });
  body.on("error", () => {});
  if (head.length > 0) receive(head);
  // The casts are safe: `body` and `answer` have all the properties and methods that the gateway uses.
  gateway.handle(body as unknown as IncomingMessage, answer as unknown as ServerResponse, path);
}
