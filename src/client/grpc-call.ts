/** Makes one gRPC call to a member's client port. A new member uses this to join the cluster. */
import { type ClientHttp2Session, connect, constants } from "node:http2";
import type { Socket } from "node:net";
import { fromBinary, toBinary, type DescMethodUnary, type MessageShape } from "@bufbuild/protobuf";
import { GrpcCode, StoreError } from "../base/errors";
import { isSecure, openSecureSocket, openSocket, serverAddressOf } from "./connect";
import { connectionProblem } from "./connection-problem";
import { type ClientTls, readClientTls } from "./tls";
import { socketPathOf } from "../base/socket-url";

const frameHeaderBytes = 5;
const answerBytesMax = 4 * 1024 ** 2;

/**
 * Resolves with the response. Rejects with a `StoreError` that has the status from the
 * server. If the server could not be reached or did not answer in time, the code is
 * `unavailable`, and the call may still take effect.
 */
export function callMember<Method extends DescMethodUnary>(
  url: string,
  method: Method,
  request: MessageShape<Method["input"]>,
  timeoutMs: number,
  tls: ClientTls = {},
  token?: string,
): Promise<MessageShape<Method["output"]>> {
  const { promise, resolve, reject } = Promise.withResolvers<MessageShape<Method["output"]>>();
  let session: ClientHttp2Session | undefined;
  let socket: Socket | undefined;
  const lost = (reason: string) => {
    reject(new StoreError(GrpcCode.unavailable, reason, false));
  };
  const timer = setTimeout(() => {
    lost(`no answer within ${timeoutMs} ms`);
    session?.destroy();
  }, timeoutMs);
  const settled = promise.finally(() => {
    clearTimeout(timer);
    session?.destroy();
    socket?.destroy();
  });
  const failed = (error: Error) => lost(isSecure(url) ? connectionProblem(error, url) : error.message);
  const send = (): void => {
    const scheme = isSecure(url) ? "https" : "http";
    const authority = socketPathOf(url) === undefined ? url : `${scheme}://localhost`;
    session = connect(authority, { createConnection: () => socket! });
    session.on("error", failed);
    session.on("close", () => lost("the connection was closed"));
    const stream = session.request({
      [constants.HTTP2_HEADER_METHOD]: "POST",
      [constants.HTTP2_HEADER_PATH]: `/${method.parent.typeName}/${method.name}`,
      [constants.HTTP2_HEADER_CONTENT_TYPE]: "application/grpc",
      [constants.HTTP2_HEADER_TE]: "trailers",
      ...(token !== undefined && { token }),
    });
    const chunks: Buffer[] = [];
    let bytes = 0;
    let status: Readonly<Record<string, unknown>> = {};
    stream.on("response", (headers) => (status = { ...status, ...headers }));
    stream.on("trailers", (headers) => (status = { ...status, ...headers }));
    stream.on("data", (chunk: Buffer) => {
      bytes += chunk.length;
      if (bytes <= answerBytesMax) chunks.push(chunk);
    });
    stream.on("error", (error) => lost(error.message));
    stream.on("close", () => {
      const code = status["grpc-status"];
      if (code === undefined) return lost("it does not answer as a member does");
      try {
        if (Number(code) !== 0) {
          const text = decodeURIComponent(String(status["grpc-message"] ?? ""));
          return reject(new StoreError(Number(code) as GrpcCode, text));
        }
        const message = fromBinary(method.output, Buffer.concat(chunks).subarray(frameHeaderBytes));
        resolve(message as MessageShape<Method["output"]>);
      } catch (error) {
        lost(`its answer cannot be read: ${String(error)}`);
      }
    });
    const body = toBinary(method.input, request);
    const frame = Buffer.alloc(frameHeaderBytes + body.length);
    frame.writeUInt32BE(body.length, 1);
    frame.set(body, frameHeaderBytes);
    stream.end(frame);
  };
  const attempt = (step: () => void): void => {
    try {
      step();
    } catch (error) {
      lost(String(error));
    }
  };
  attempt(() => {
    // The request carries a token or a password, so it waits until the server is verified.
    socket = isSecure(url)
      ? openSecureSocket(serverAddressOf(url), readClientTls(tls), () => attempt(send))
      : openSocket(serverAddressOf(url));
    socket.on("error", failed);
    if (!isSecure(url)) send();
  });
  return settled;
}
