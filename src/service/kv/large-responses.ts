/** Limits the memory of the responses of transactions and range deletes, summed over all clients. */
import type { Call } from "../../api/call";
import { Gate } from "../../api/gate";
import { ByteBudget, clientOf, unreadResponses } from "../../base/byte-budget";
import { refuse } from "../../base/errors";
import { unreadRangeBytesMax, waitingRangesMax } from "../../base/limits";

/** A request whose response cannot exceed this size is never refused here. */
const tinyBytesMax = 64 * 1024;
/** A response of up to this size is built without waiting for others. It holds the largest value by default. */
const smallBytesMax = 2 * 1024 ** 2;
const mediumBytesMax = 16 * 1024 ** 2;
const mediumResponsesMax = 16;

export class LargeResponses {
  readonly #medium: Gate;
  readonly #large = new Gate(1, waitingRangesMax);
  readonly #unread: ByteBudget;

  /** `builtBytesMax` is the largest response that fits into the memory. The medium ones together get half of that. */
  constructor({ builtBytesMax = Infinity, unreadBytesMax = unreadRangeBytesMax / 2 }) {
    const fitting = Math.floor(builtBytesMax / 2 / mediumBytesMax);
    this.#medium = new Gate(Math.max(1, Math.min(mediumResponsesMax, fitting)), waitingRangesMax);
    this.#unread = new ByteBudget(unreadBytesMax, unreadResponses);
  }

  /**
   * Runs a request whose response may have up to `bytes` bytes. A write cannot be refused once it is applied, so a large
   * request is refused up front while too many response bytes are unread.
   */
  admit<Result>(bytes: number, call: Call, run: () => Promise<Result>): Promise<Result> {
    if (bytes <= tinyBytesMax) return run();
    const client = clientOf("", call.remote);
    if (bytes <= smallBytesMax)
      return unreadResponses.admits(client, 0) ? run() : Promise.reject(refuse("overloaded"));
    const gate = bytes <= mediumBytesMax ? this.#medium : this.#large;
    return gate.pass(() => {
      call.refuseBesideUnread?.(0);
      if (!this.#unread.admits(client, 0)) throw refuse("overloaded");
      return run();
    }, call);
  }

  /** Counts a response as unread while `send` runs. For APIs that do not implement `Call.refuseBesideUnread`. */
  async whileUnread(bytes: number, remote: string | undefined, send: () => Promise<void>): Promise<void> {
    const release = this.#unread.hold(clientOf("", remote), bytes);
    try {
      await send();
    } finally {
      release();
    }
  }
}
