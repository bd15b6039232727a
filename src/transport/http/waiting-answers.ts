/**
 * Counts the answers that are in memory because clients do not read them. When
 * there are too many bytes, further reads are refused.
 */
import type { Duplex } from "node:stream";
import { unreadRangeBytesMax } from "../../limits";

/** The message for a client whose read is refused. */
export const tooManyWaiting = [
  "Too many answers wait for clients that do not take them.",
  "Read answers as they come, close connections that are not needed, and ask again in a second.",
] as const;
/** Answers up to this size are always sent, however many others are unread. */
export const smallAnswerBytesMax = 64 * 1024;
/**
 * Limit for the unread answers of all clients: 256 MiB, less on a small machine. Normal clients read their
 * answers at once, so only slow ones count.
 */
const bytesMaxDefault = Math.floor(unreadRangeBytesMax / 8);
/** When clients leave too many bytes unread, connections that have waited this long are closed. */
const patienceMs = 10_000;

interface Waiting {
  readonly bytes: number;
  readonly sinceMs: number;
}

export class WaitingAnswers {
  /** The sockets with unread responses, the longest-waiting first. */
  readonly #waiting = new Map<Duplex, Waiting>();
  #bytes = 0;

  constructor(
    readonly bytesMax = bytesMaxDefault,
    readonly nowMs = () => performance.now(),
  ) {}

  get bytes(): number {
    return this.#bytes;
  }

  /**
   * To be called after a whole answer was written. Counts the bytes still in the socket's
   * buffer, until they are sent or the socket is closed.
   */
  count(socket: Duplex): void {
    // Skip a socket below its high-water mark: it will not emit "drain", so its bytes would stay counted.
    if (!socket.writableNeedDrain || this.#waiting.has(socket)) return;
    const bytes = socket.writableLength;
    this.#waiting.set(socket, { bytes, sinceMs: this.nowMs() });
    this.#bytes += bytes;
    const over = (): void => {
      socket.removeListener("drain", over);
      socket.removeListener("close", over);
      this.#forget(socket);
    };
    socket.on("drain", over);
    socket.on("close", over);
  }

  /**
   * Whether unread answers leave no memory for another large one.
   * First closes connections that have waited too long.
   */
  isFull(): boolean {
    if (this.#bytes <= this.bytesMax) return false;
    const nowMs = this.nowMs();
    for (const [socket, { sinceMs }] of this.#waiting) {
      if (nowMs - sinceMs < patienceMs || this.#bytes <= this.bytesMax) break;
      this.#forget(socket);
      socket.destroy();
    }
    return this.#bytes > this.bytesMax;
  }

  #forget(socket: Duplex): void {
    this.#bytes -= this.#waiting.get(socket)?.bytes ?? 0;
    this.#waiting.delete(socket);
  }
}
