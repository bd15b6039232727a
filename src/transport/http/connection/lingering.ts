/**
 * Delays closing a connection if the response is complete but the client is still sending. This happens, for example,
 * when the request body is too large. Closing immediately would reset the connection before the client could read the
 * response.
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
