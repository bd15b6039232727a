/** Runs an HTTP/2 connection over a socket of `node:net` or `node:tls`. */
import type { Duplex } from "node:stream";
import { isEncrypted } from "../is-encrypted";
import type { ClientSocket, SocketEvents } from "../../client/http2/client-session";
import type { TurnEnded } from "../../proto/http2/output";

export class NodeSocket implements ClientSocket {
  readonly retainsBytes: boolean;

  constructor(private readonly socket: Duplex) {
    this.retainsBytes = isEncrypted(socket);
  }

  get queuedBytes(): number {
    return this.socket.writableLength;
  }

  write(bytes: Uint8Array, length: number): boolean {
    return this.socket.destroyed || this.socket.write(bytes.subarray(0, length));
  }

  end(done: () => void): void {
    this.socket.end(done);
  }

  atEndOfTurn(owner: TurnEnded): void {
    atEndOfTurn(owner);
  }

  listen({ received, drained, closed }: SocketEvents): void {
    const { socket } = this;
    socket.on("data", received);
    socket.on("drain", drained);
    socket.on("end", () => closed("the connection was closed"));
    socket.on("error", (error: Error) => closed(error.message));
    socket.on("close", () => closed("the connection was closed"));
  }

  destroy(): void {
    this.socket.destroy();
  }
}

let due: TurnEnded[] = [];
let dueLast: TurnEnded[] = [];
let scheduled = false;

/**
 * Calls `turnEnded` once the events of this turn are handled. Must
 * not be called twice in one turn for the same object.
 */
function atEndOfTurn(one: TurnEnded): void {
  (one.last === true ? dueLast : due).push(one);
  if (scheduled) return;
  scheduled = true;
  setImmediate(endTurn);
}

function endTurn(): void {
  const now = due;
  const nowLast = dueLast;
  due = [];
  dueLast = [];
  scheduled = false;
  for (const one of now) one.turnEnded();
  for (const one of nowLast) one.turnEnded();
}
