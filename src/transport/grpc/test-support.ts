/** A raw HTTP/2 client and a running server for tests. */
import { type ClientHttp2Session, connect, type OutgoingHttpHeaders } from "node:http2";
import { createConnection, type Socket } from "node:net";
import { prefixBytes } from "./frames";
import type { GrpcServerOptions } from "./options";
import { GrpcServer } from "./server";
import { listen, type Listener } from "../listener";

export interface Running {
  readonly server: GrpcServer;
  readonly listener: Listener;
  readonly url: string;
  readonly port: number;
  close(): Promise<void>;
}

export async function start(options: GrpcServerOptions): Promise<Running> {
  const server = new GrpcServer(options);
  const listener = await listen({ urls: ["http://127.0.0.1:0"], grpc: server });
  const url = listener.urls[0]!;
  return {
    server,
    listener,
    url,
    port: Number(new URL(url).port),
    close: async () => {
      await listener.close();
      await server.stop(0);
    },
  };
}

interface RawAnswer {
  readonly headers: Record<string, string>;
  readonly trailers: Record<string, string>;
  readonly body: Buffer;
  /** The values of grpc-status and grpc-message, from the headers or the trailers. */
  readonly status: number | undefined;
  readonly message: string | undefined;
  readonly rstCode: number | undefined;
}

export function grpcHeaders(path: string, more: OutgoingHttpHeaders = {}): OutgoingHttpHeaders {
  return {
    ":method": "POST",
    ":path": path,
    ":scheme": "http",
    "content-type": "application/grpc",
    te: "trailers",
    ...more,
  };
}

/** Puts the prefix of an uncompressed gRPC message before these bytes. */
export function message(bytes: Uint8Array): Buffer {
  const prefix = Buffer.alloc(prefixBytes);
  prefix.writeUInt32BE(bytes.length, 1);
  return Buffer.concat([prefix, bytes]);
}

export function session(url: string): ClientHttp2Session {
  // `maxSessionMemory` is in MiB. With the default, the client would refuse to send large requests.
  const client = connect(url, { maxSessionMemory: 1_024 });
  client.on("error", () => {});
  return client;
}

/** Sends the pieces in separate writes. Resolves with everything received when the stream closes. */
export function raw(
  client: ClientHttp2Session,
  headers: OutgoingHttpHeaders,
  pieces: readonly Uint8Array[],
  halfClose = true,
): Promise<RawAnswer> {
  return new Promise((resolve) => {
    const stream = client.request(headers, { endStream: false });
    let head: Record<string, string> = {};
    let tail: Record<string, string> = {};
    const body: Buffer[] = [];
    stream.on("response", (received) => (head = { ...received } as Record<string, string>));
    stream.on("trailers", (received) => (tail = { ...received } as Record<string, string>));
    stream.on("data", (chunk: Buffer) => body.push(chunk));
    stream.on("error", () => {});
    stream.on("close", () => {
      const status = tail["grpc-status"] ?? head["grpc-status"];
      resolve({
        headers: head,
        trailers: tail,
        body: Buffer.concat(body),
        status: status === undefined ? undefined : Number(status),
        message: tail["grpc-message"] ?? head["grpc-message"],
        rstCode: stream.rstCode,
      });
    });
    for (const piece of pieces) stream.write(piece);
    if (halfClose) stream.end();
  });
}

export function tcp(port: number): Promise<Socket> {
  return new Promise((resolve, reject) => {
    const socket = createConnection({ port, host: "127.0.0.1" }, () => resolve(socket));
    socket.once("error", reject);
    socket.on("error", () => {});
  });
}

export interface WireFrame {
  readonly type: number;
  readonly flags: number;
  readonly stream: number;
  readonly payload: Buffer;
}

/** Splits the bytes that a raw socket has received into HTTP/2 frames. */
export function wireFrames(bytes: Buffer): WireFrame[] {
  const frames: WireFrame[] = [];
  for (let at = 0; at + 9 <= bytes.length;) {
    const length = bytes.readUIntBE(at, 3);
    frames.push({
      type: bytes[at + 3]!,
      flags: bytes[at + 4]!,
      stream: bytes.readUInt32BE(at + 5),
      payload: bytes.subarray(at + 9, at + 9 + length),
    });
    at += 9 + length;
  }
  return frames;
}
