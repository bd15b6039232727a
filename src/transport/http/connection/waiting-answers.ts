/**
 * Counts the response bytes that stay in memory because clients are slow to receive them. Above a limit, further large
 * reads are refused. Clients are told apart by their address.
 */
import type { Duplex } from "node:stream";
import type { Answer } from "../../../api/http/answer";
import { Problem } from "../../../api/http/problem";
import { ByteBudget, clientOf, unreadResponses } from "../../../base/byte-budget";
import { unreadRangeBytesMax } from "../../../base/limits";
import { remoteAddress } from "../../remote-address";
import type { PlainRequest } from "../plain-request";

/** Answers up to this size are always sent, however many others are unread. */
const smallAnswerBytesMax = 64 * 1024;
/**
 * Limit for the unread response bytes of all clients together: 256 MiB, or less on a small machine. In practice only
 * slow clients contribute to the total.
 */
const bytesMaxDefault = Math.floor(unreadRangeBytesMax / 8);
/** While unread bytes exceed the limit, a connection is closed if its response has been unread for this long. */
const unreadMsMax = 10_000;

interface Waiting {
  readonly release: () => void;
  readonly sinceMs: number;
}

export class WaitingAnswers {
  /** The sockets with unread responses, the longest-waiting first. */
  readonly #waiting = new Map<Duplex, Waiting>();
  readonly #budget: ByteBudget;

  constructor(
    readonly bytesMax = bytesMaxDefault,
    readonly nowMs = () => performance.now(),
  ) {
    this.#budget = new ByteBudget(bytesMax, unreadResponses);
  }

  get bytes(): number {
    return this.#budget.total;
  }

  /**
   * Call this after writing a whole response. Adds the socket's unsent bytes to the total. They are subtracted again
   * when the socket drains or closes.
   */
  count(socket: Duplex): void {
    // Skip a socket below its high-water mark: it will not emit "drain", so its bytes would stay counted.
    if (!socket.writableNeedDrain || this.#waiting.has(socket)) return;
    const release = this.#budget.hold(clientOf("", remoteAddress(socket)), socket.writableLength);
    this.#waiting.set(socket, { release, sinceMs: this.nowMs() });
    const over = (): void => {
      socket.removeListener("drain", over);
      socket.removeListener("close", over);
      this.#forget(socket);
    };
    socket.on("drain", over);
    socket.on("close", over);
  }

  /**
   * Whether the client at `remote` must not get another large response. First tries to get within the limit by closing
   * connections whose response has been unread for `unreadMsMax`.
   */
  isFull(remote?: string): boolean {
    if (this.#budget.fits(0)) return false;
    const nowMs = this.nowMs();
    for (const [socket, { sinceMs }] of this.#waiting) {
      if (nowMs - sinceMs < unreadMsMax || this.#budget.fits(0)) break;
      this.#forget(socket);
      socket.destroy();
    }
    return !this.#budget.admits(clientOf("", remote), 0);
  }

  /** The error to send instead of a large response while too many are unread. Only a GET is safe to refuse so late. */
  refusalOf(
    { method, remote }: Pick<PlainRequest, "method" | "remote">,
    { body }: Pick<Answer, "body">,
  ): Problem | undefined {
    const isLarge = body !== undefined && typeof body !== "function" && body.length > smallAnswerBytesMax;
    if (!isLarge || method !== "GET" || !this.isFull(remote)) return undefined;
    return new Problem("too-many-requests", "Too many responses are buffered for slow clients.", {
      fix: "Read responses promptly, close unused connections, and retry in one second.",
    });
  }

  #forget(socket: Duplex): void {
    this.#waiting.get(socket)?.release();
    this.#waiting.delete(socket);
  }
}
