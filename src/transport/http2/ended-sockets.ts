/**
 * Closes the sockets that clients have ended, in slices. The runtime reports all that have ended in one turn, and closing
 * thousands there would hold up heartbeats.
 */
import type { Duplex } from "node:stream";

/** Closing a TLS socket takes about 50 µs. */
const closesPerTurn = 100;

const waiting: (() => void)[] = [];
let closedInTurn = 0;

/** Calls `close` when the client has ended the socket: at once, unless many others were closed in this turn. */
export function closeWhenEnded(socket: Duplex, close: () => void): void {
  socket.on("end", () => {
    if (closedInTurn < closesPerTurn) return closeNow(close);
    // Otherwise the runtime closes it in this turn.
    socket.allowHalfOpen = true;
    waiting.push(close);
  });
}

function closeNow(close: () => void): void {
  if (closedInTurn++ === 0) setImmediate(beginTurn);
  close();
}

function beginTurn(): void {
  closedInTurn = 0;
  for (const close of waiting.splice(0, closesPerTurn)) closeNow(close);
}
