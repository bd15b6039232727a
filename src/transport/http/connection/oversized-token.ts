/** Tells whether a request's headers were too large because of a bearer token. The parser does not say. */
import type { Duplex } from "node:stream";

const tokenStart = /^\nauthorization: *bearer /i;
const longToken = /\nauthorization: *bearer [^\r\n]{16384}/i;

/** Returns a function for the parser's error, which has the chunk that exceeded the limit. */
export function watchForOversizedToken(socket: Duplex): (chunk: Buffer | undefined) => boolean {
  /** The start of the last line that has arrived, if it is incomplete. */
  let lineStart = "";
  // This listener runs after the parser's.
  socket.on("data", (chunk: Buffer) => {
    const at = chunk.lastIndexOf(10);
    if (at !== -1) lineStart = at === chunk.length - 1 ? "\n" : chunk.toString("latin1", at, at + 32);
    else if (lineStart.length < 32) lineStart += chunk.toString("latin1", 0, 32);
  });
  return (chunk) => tokenStart.test(lineStart) || longToken.test(chunk?.toString("latin1") ?? "");
}
