/**
 * Spreads the closing of sockets over several event-loop turns. When thousands of clients disconnect together, closing
 * all their sockets in one turn would delay Raft heartbeats.
 */
import type { Duplex } from "node:stream";

/** How many sockets are closed per event-loop turn. Closing a TLS socket takes about 50 µs. */
const closesPerTurn = 100;

const waiting: (() => void)[] = [];
let closedInTurn = 0;

/** Calls `close` when the client ends the socket. If this turn has reached `closesPerTurn`, the call is postponed. */
export function closeWhenEnded(socket: Duplex, close: () => void): void {
  // Without `allowHalfOpen`, Bun would close the socket itself in the event-loop turn in which it ends.
  socket.allowHalfOpen = true;
  socket.on("end", () => (closedInTurn < closesPerTurn ? closeNow(close) : waiting.push(close)));
}

function closeNow(close: () => void): void {
  if (closedInTurn++ === 0) setImmediate(beginTurn);
  close();
}

function beginTurn(): void {
  closedInTurn = 0;
  for (const close of waiting.splice(0, closesPerTurn)) closeNow(close);
}
