/**
 * Adapts requests and responses of `node:http` for REST and the console. Limits the size of bodies, and sends
 * streams no faster than the client reads.
 */
import type { IncomingMessage, ServerResponse } from "node:http";
import { countOf } from "../../base/text/format";
import type { Answer, BodyWriter } from "../../api/http/answer";
import type { ClientConnection } from "../../api/memory-budget";
import { bodyGoesOn } from "./connection/connection-deadlines";
import type { PlainRequest } from "./plain-request";
import { Problem } from "../../api/http/problem";
import { whenWritable } from "./write";
import { Trace } from "../../base/trace";
import { remoteAddress } from "../remote-address";

export function tooLarge(bytesMax: number): Problem {
  return new Problem("too-large", `The request body exceeds ${countOf(bytesMax)} bytes.`, {
    headers: { connection: "close" },
  });
}

function incompleteBody(): Problem {
  return new Problem("bad-request", "The connection closed before the request body was complete.");
}

class NodeConnection implements ClientConnection {
  constructor(private readonly message: IncomingMessage) {}

  get waitsForClient(): boolean {
    const { complete, readableLength, socket } = this.message;
    return socket.writableLength > 0 || (!complete && readableLength === 0);
  }

  get transferredBytes(): number {
    const { bytesRead, bytesWritten, writableLength } = this.message.socket;
    return bytesRead + bytesWritten - writableLength;
  }

  close(): void {
    this.message.socket.destroy();
  }
}

export class NodeRequest implements PlainRequest {
  readonly trace = new Trace(performance.now());

  constructor(
    readonly message: IncomingMessage,
    readonly response: ServerResponse,
  ) {}

  get connection(): ClientConnection {
    return new NodeConnection(this.message);
  }

  get method(): string {
    return this.message.method ?? "GET";
  }
  get target(): string {
    return this.message.url ?? "";
  }
  get userAgent(): string | undefined {
    return this.message.headers["user-agent"];
  }
  get remote(): string {
    return remoteAddress(this.message.socket);
  }

  header(name: string): string | undefined {
    // Range headers only apply to GET (RFC 9110, section 14.2).
    if (name === "range" && this.message.method === "HEAD") return undefined;
    const value = this.message.headers[name];
    return Array.isArray(value) ? value.join(", ") : value;
  }

  readBody(bytesMax: number): Promise<Uint8Array> {
    const { message } = this;
    if (Number(message.headers["content-length"] ?? 0) > bytesMax) return Promise.reject(tooLarge(bytesMax));
    // The connection may have closed while the request waited for memory. No further event would follow.
    if (message.destroyed) return Promise.reject(incompleteBody());
    return new Promise((resolve, reject) => {
      const chunks: Buffer[] = [];
      let bytes = 0;
      message.on("data", (chunk: Buffer) => {
        bytes += chunk.length;
        chunks.push(chunk);
        if (bytes <= bytesMax) return;
        chunks.length = 0;
        message.removeAllListeners("data");
        message.resume();
        reject(tooLarge(bytesMax));
      });
      message.on("end", () => resolve(chunks.length === 1 ? chunks[0]! : Buffer.concat(chunks.splice(0))));
      message.on("close", () => {
        if (!message.readableEnded) reject(incompleteBody());
      });
    });
  }

  async *pieces(): AsyncIterable<Uint8Array> {
    const { message } = this;
    try {
      // Keep the connection open if the handler stops reading early, so that the handler can still respond.
      for await (const piece of message.iterator({ destroyOnReturn: false })) {
        if (!message.complete) message.socket.emit(bodyGoesOn);
        yield piece as Buffer;
      }
    } catch {
      throw incompleteBody();
    }
  }

  onClose(listener: () => void): void {
    // The client may have disconnected before `onClose` was called.
    if (this.response.destroyed || this.message.socket.destroyed) listener();
    else this.response.on("close", listener);
  }
}

/**
 * Sends a response. If writing the body fails midway, the connection is reset, so that the client does not mistake the
 * truncated body for a complete one.
 */
export async function send(
  message: IncomingMessage,
  response: ServerResponse,
  answer: Answer,
): Promise<void> {
  if (response.destroyed) return;
  // Discards the rest of the request body. Otherwise the connection's next request could not be read.
  if (!message.complete) message.resume();
  const { body, headers, status } = answer;
  if (typeof body !== "function") {
    const bytes = typeof body === "string" ? Buffer.from(body) : body;
    // Corking sends headers and body in one write. A separate write for the body would cost about a quarter of the
    // request's total time.
    const { socket } = response;
    socket?.cork();
    process.nextTick(() => socket?.uncork());
    // A HEAD response has the content-length that GET would return. The header is omitted if GET would stream its body.
    if (status !== 204 && status !== 304 && (bytes !== undefined || message.method !== "HEAD")) {
      response.writeHead(status, { ...headers, "content-length": bytes?.length ?? 0 });
    } else response.writeHead(status, headers);
    if (bytes === undefined || message.method === "HEAD") response.end();
    else response.end(bytes);
    return;
  }
  response.writeHead(status, headers);
  response.flushHeaders();
  const writer: BodyWriter = {
    write: (piece) => response.destroyed || response.write(piece),
    drained: () => whenWritable(response),
    get over() {
      return response.destroyed;
    },
  };
  try {
    await body(writer);
    response.end();
  } catch {
    response.destroy();
  }
}
