/** Calls a gRPC service that is not part of the cluster, and that may therefore hang or respond with anything. */
import { type DescMessage, type DescMethodUnary, fromBinary, type MessageShape } from "@bufbuild/protobuf";
import { GrpcCode, StoreError } from "../base/errors";
import type { Connection } from "./grpc-connection";

const prefixBytes = 5;

export interface UnaryCallLimits {
  readonly timeoutMs: number;
  /** When the timeout began, as a `performance.now()` timestamp. It includes the time to connect. */
  readonly startedAtMs: number;
  readonly responseBytesMax: number;
}

/** A call has ended with an error status. */
export class StatusError extends StoreError {
  constructor(
    code: GrpcCode,
    text: string,
    /** A `google.rpc.Status` in base64, if the server has sent one. */
    readonly details: string | undefined,
  ) {
    super(code, text);
  }
}

/**
 * Sends an encoded request. Rejects with a `StoreError` that has the server's status, or UNAVAILABLE if there is no
 * valid response. The call may then still be open, so the caller must close the connection.
 */
export async function callUnary<Output extends DescMessage>(
  connection: Connection,
  method: DescMethodUnary<DescMessage, Output>,
  request: Uint8Array,
  limits: UnaryCallLimits,
): Promise<MessageShape<Output>> {
  const response = await exchange(connection, `/${method.parent.typeName}/${method.name}`, request, limits);
  try {
    if (response.readUInt32BE(1) !== response.length - prefixBytes) throw new Error("wrong length");
    return fromBinary(method.output, response.subarray(prefixBytes));
  } catch {
    throw unavailable("the response is malformed");
  }
}

async function exchange(
  connection: Connection,
  path: string,
  request: Uint8Array,
  { timeoutMs, startedAtMs, responseBytesMax }: UnaryCallLimits,
): Promise<Buffer> {
  const { promise, resolve, reject } = Promise.withResolvers<Buffer>();
  const expire = () => reject(unavailable(`no response within ${timeoutMs} ms`));
  const timer = setTimeout(expire, Math.max(0, startedAtMs + timeoutMs - performance.now()));
  let response = Buffer.alloc(0);
  connection.call(
    path,
    request,
    {
      raw: true,
      message(bytes) {
        if (response.length + bytes.length <= responseBytesMax) response = Buffer.concat([response, bytes]);
        else reject(unavailable(`the response is larger than ${responseBytesMax} bytes`));
      },
      end(code, text, _fromServer, details) {
        if (code === GrpcCode.ok) resolve(response);
        else reject(new StatusError(code as GrpcCode, text, details));
      },
    },
    { "grpc-timeout": `${Math.ceil(timeoutMs)}m` },
  );
  try {
    return await promise;
  } finally {
    clearTimeout(timer);
  }
}

export function unavailable(text: string): StoreError {
  return new StoreError(GrpcCode.unavailable, text);
}
