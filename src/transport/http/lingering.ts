/**
 * Delays the end of a connection whose client is still sending when its answer is complete, such as a client
 * whose body is too large. Closing at once would reset the connection, and the client could not read the
 * answer. So the client gets time to finish.
 */
import type { IncomingMessage } from "node:http";
import type { Duplex } from "node:stream";

const lingerMs = 10_000;

export class Lingering {
  /** The latest request of each connection. */
  readonly #asked = new WeakMap<Duplex, IncomingMessage>();

  /** Wraps `socket.destroySoon`, so that closing is delayed while a request body is still arriving. */
  watch(socket: Duplex & { destroySoon?: () => void }): void {
    const { destroySoon } = socket;
    if (destroySoon === undefined) return;
    socket.destroySoon = (): void => {
      if (this.#asked.get(socket)?.complete !== false) {
        destroySoon.call(socket);
        return;
      }
      socket.end();
      const timer = setTimeout(() => socket.destroy(), lingerMs);
      timer.unref();
      socket.on("close", () => clearTimeout(timer));
    };
  }

  asked(request: IncomingMessage): void {
    this.#asked.set(request.socket, request);
  }
}
