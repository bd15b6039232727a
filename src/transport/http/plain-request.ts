import type { ClientConnection } from "../../api/memory-budget";

/** A request as plain data, independent of the HTTP server implementation that received it. */
export interface PlainRequest {
  readonly method: string;
  /** The request target as received, not decoded. */
  readonly target: string;
  /** The client's address with its port. Absent for requests without a socket. */
  readonly remote?: string;
  /** Present if the client can delay the request, by sending its body or reading the response slowly. */
  readonly connection?: ClientConnection | undefined;
  /** The value of a header, by its name in lower case. The values of a repeated header are joined. */
  header(name: string): string | undefined;
  /** Reads the whole body. Throws a Problem if it is too large, or if the client disconnects. */
  readBody(bytesMax: number): Promise<Uint8Array> | Uint8Array;
  /** Streams the body in chunks, with no size limit. This method is absent if the whole body is already in memory. */
  pieces?(): AsyncIterable<Uint8Array>;
  /** Calls `listener` when the client disconnects. With a `connection`, also when the response has been sent. */
  onClose(listener: () => void): void;
}
