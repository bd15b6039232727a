/** Runs an HTTP/2 connection over a socket of `node:net` or `node:tls`. */
import type { Duplex } from "node:stream";
import type { ClientSocket, SocketEvents } from "../../client/http2/client-session";
import type { TurnEnded } from "../../proto/http2/output";

/** Bun implements these sockets on top of a `Bun.Socket`. */
interface WithHandle {
  readonly _handle?: Partial<Pick<Bun.Socket, "write">> | null;
  readonly connecting?: boolean;
}

/**
 * Like `socket.on("data", received)`, but without the stream's `nextTick` and `read` for each chunk. While the socket is
 * paused or has buffered bytes, chunks go through the stream.
 */
export function readSocket(socket: Duplex, received: (chunk: Buffer) => void): void {
  const push = socket.push.bind(socket);
  socket.on("data", received);
  if (!("_handle" in socket)) return;
  socket.push = (chunk: Buffer | null) => {
    if (chunk === null || socket.readableFlowing !== true || socket.readableLength > 0) return push(chunk);
    received(chunk);
    return true;
  };
}

export class NodeSocket implements ClientSocket {
  constructor(private readonly socket: Duplex & WithHandle) {}

  get queuedBytes(): number {
    return this.socket.writableLength;
  }

  /** Bypasses the stream while the kernel accepts the bytes. A TLS stream would retain them until the next tick. */
  write(bytes: Uint8Array, length: number): boolean {
    const { socket } = this;
    if (socket.destroyed) return true;
    const isDirect = socket.connecting === false && socket.writableLength === 0 && socket.writable;
    const written = isDirect ? Math.max(0, socket._handle?.write?.(bytes, 0, length) ?? 0) : 0;
    return written === length || socket.write(Buffer.from(bytes.subarray(written, length)));
  }

  end(done: () => void): void {
    this.socket.end(done);
  }

  atEndOfTurn(owner: TurnEnded): void {
    atEndOfTurn(owner);
  }

  listen({ received, drained, closed }: SocketEvents): void {
    const { socket } = this;
    readSocket(socket, received);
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
