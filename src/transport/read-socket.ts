/** Reads from a socket without the bookkeeping of Node's streams, as long as the reader keeps up. */
import type { Readable } from "node:stream";

/**
 * Like `socket.on("data", receive)`, but saves the stream's `nextTick` and `read` call for each chunk. Other "data"
 * listeners miss those chunks. While the socket is paused or has buffered bytes, chunks go through the stream as usual.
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
