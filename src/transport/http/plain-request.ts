/** A request as plain data, independent of the HTTP code that received it. */
export interface PlainRequest {
  readonly method: string;
  /** The request target as received, not decoded. */
  readonly target: string;
  /** The client's address with its port. Absent for requests without a socket. */
  readonly remote?: string;
  /** The value of a header, by its name in lower case. The values of a repeated header are joined. */
  header(name: string): string | undefined;
  /** Reads the whole body. Throws a Problem when it is larger than the limit or the client disconnects. */
  readBody(bytesMax: number): Promise<Uint8Array> | Uint8Array;
  /** Reads the body piece by piece, without a limit. Absent when all of it is in memory already. */
  pieces?(): AsyncIterable<Uint8Array>;
  /** Calls `listener` when the client disconnects. */
  onClose(listener: () => void): void;
}
