/** Writes to a socket without the bookkeeping of Node's streams, as long as the kernel accepts the bytes. */
import type { Duplex } from "node:stream";

/** Bun implements `net.Socket` on top of a `Bun.Socket`. The property that holds it is not documented. */
interface WithHandle {
  readonly _handle?: Partial<Pick<Bun.Socket, "write">> | null;
  readonly connecting?: boolean;
  readonly encrypted?: boolean;
}

/**
 * Does the same as `socket.write` with the first `length` bytes, and returns the same. Everything unusual still goes
 * through `socket.write`: TLS, bytes that must be queued, errors, and a runtime without the handle.
 */
export function writeSocket(socket: Duplex & WithHandle, bytes: Uint8Array, length = bytes.length): boolean {
  const isDirect =
    socket.encrypted !== true &&
    socket.connecting === false &&
    socket.writableLength === 0 &&
    socket.writable;
  const written = isDirect ? (socket._handle?.write?.(bytes, 0, length) ?? 0) : 0;
  return written === length || socket.write(bytes.subarray(Math.max(0, written), length));
}
