/** Reads from a socket without the bookkeeping of Node's streams, as long as the reader keeps up. */
import type { Readable } from "node:stream";

/**
 * Does the same as `socket.on("data", receive)`, for a socket's only reader. The stream would schedule a tick and
 * another `read` after every chunk. Everything unusual still goes through it: a pause, buffered bytes and the end.
 */
export function readSocket(socket: Readable, receive: (chunk: Buffer) => void): void {
  const push = socket.push.bind(socket);
  socket.on("data", receive);
  socket.push = (chunk: Buffer | null) => {
    if (chunk === null || socket.readableFlowing !== true || socket.readableLength > 0) return push(chunk);
    receive(chunk);
    return true;
  };
}
