/** Limits the memory of the responses of transactions and range deletes, summed over all clients. */
import type { Call } from "../../api/call";
import { Gate } from "../../api/gate";
import { refuse } from "../../base/errors";
import { unreadRangeBytesMax, waitingRangesMax } from "../../base/limits";

/** A response of up to this size is built without waiting for others. It holds the largest value by default. */
const smallBytesMax = 2 * 1024 ** 2;
const mediumBytesMax = 16 * 1024 ** 2;

export class LargeResponses {
  readonly #medium = new Gate(16, waitingRangesMax);
  readonly #large = new Gate(1, waitingRangesMax);
  readonly #unreadBytesMax: number;
  #unreadBytes = 0;

  constructor(unreadBytesMax = unreadRangeBytesMax / 2) {
    this.#unreadBytesMax = unreadBytesMax;
  }

  /**
   * Runs a request whose response may have up to `bytes` bytes. A write cannot be refused once it is applied, so a large
   * request is refused up front while too many response bytes are unread.
   */
  admit<Result>(bytes: number, call: Call, run: () => Promise<Result>): Promise<Result> {
    if (bytes <= smallBytesMax) return run();
    const gate = bytes <= mediumBytesMax ? this.#medium : this.#large;
    return gate.pass(() => {
      call.refuseBesideUnread?.(0);
      if (this.#unreadBytes > this.#unreadBytesMax) throw refuse("overloaded");
      return run();
    }, call);
  }

  /** Counts a response as unread while `send` runs. For APIs that do not implement `Call.refuseBesideUnread`. */
  async whileUnread(bytes: number, send: () => Promise<void>): Promise<void> {
    this.#unreadBytes += bytes;
    try {
      await send();
    } finally {
      this.#unreadBytes -= bytes;
    }
  }
}
