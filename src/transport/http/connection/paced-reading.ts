/**
 * Adds backpressure to Bun's HTTP parser, which lacks it in two places.
 *
 * The parser starts all pipelined requests in a socket chunk without yielding. There may be thousands, at 50 µs each.
 * So `paceReading` splits the chunks.
 *
 * The parser may also keep reading a request body that no handler consumes. So `paceBodies` pauses the socket.
 */
import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";

const headEnd = Buffer.from("\r\n\r\n");
/**
 * Each piece has at least this size. Otherwise a body that
 * contains many empty lines would be cut into tiny pieces.
 */
const pieceBytesMin = 512;

/** Splits a chunk after the blank lines that end HTTP request headers. Small chunks and most bodies are not split. */
export function cutBehindHeads(chunk: Uint8Array): Uint8Array[] {
  if (chunk.length <= pieceBytesMin) return [chunk];
  const bytes = Buffer.from(chunk.buffer, chunk.byteOffset, chunk.length);
  const pieces: Uint8Array[] = [];
  let start = 0;
  for (;;) {
    const end = bytes.indexOf(headEnd, start + pieceBytesMin - headEnd.length) + headEnd.length;
    if (end < headEnd.length || end >= bytes.length) break;
    pieces.push(bytes.subarray(start, end));
    start = end;
  }
  pieces.push(start === 0 ? chunk : bytes.subarray(start));
  return pieces;
}

/**
 * Wraps the socket's `push` and `unshift` to split all data with `cutBehindHeads`. The socket can then be paused
 * between pipelined requests.
 */
export function paceReading(socket: Duplex): void {
  const { push, unshift } = socket;
  socket.push = (chunk: unknown, encoding?: BufferEncoding): boolean => {
    // A null chunk means that the client has closed its side. A paused socket does not emit "end", so close it here.
    if (chunk === null && socket.isPaused()) socket.destroy();
    if (!(chunk instanceof Uint8Array)) return push.call(socket, chunk, encoding);
    let takesMore = true;
    for (const piece of cutBehindHeads(chunk)) takesMore = push.call(socket, piece);
    return takesMore;
  };
  socket.unshift = (chunk: unknown, encoding?: BufferEncoding): void => {
    if (!(chunk instanceof Uint8Array)) return unshift.call(socket, chunk, encoding);
    // A flowing socket would emit each piece immediately, and so in reverse order.
    const wasFlowing = socket.readableFlowing === true;
    if (wasFlowing) socket.pause();
    for (const piece of cutBehindHeads(chunk).toReversed()) unshift.call(socket, piece);
    if (wasFlowing) socket.resume();
  };
}

/**
 * Pauses the socket while the body buffer of its latest request is full, so that the client has to stop sending.
 * `node:http` resumes the socket when a handler reads the body.
 */
export function paceBodies(socket: Duplex, latest: () => IncomingMessage | undefined): void {
  // This listener runs after the parser's.
  socket.on("data", () => {
    const request = latest();
    if (request?.complete === false && request.readableLength > request.readableHighWaterMark) socket.pause();
  });
}
