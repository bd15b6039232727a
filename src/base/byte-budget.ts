/**
 * Memory that all clients share, by the rule of `domain/shared-pool.ts`: one client may fill the budget, and a client that holds
 * less than an eighth of it can then still draw on a reserve of the same size.
 */
import { unreadRangeBytesMax } from "./limits";

interface Held {
  bulkBytes: number;
  otherBytes: number;
}

/** Names the client of a budget: its user, or else its address without the port. */
export function clientOf(user: string, remote = ""): string {
  return user === "" ? `@${remote.slice(0, remote.lastIndexOf(":"))}` : `:${user}`;
}

/**
 * Bulk items are the responses of large ranges. They do not use up a client's share for its other items, because an API
 * server must renew its leases while it reads its lists.
 */
export class ByteBudget {
  total = 0;
  readonly #byClient = new Map<string, Held>();

  constructor(
    readonly capacity: number,
    /** A larger budget against which the same bytes count. */
    private readonly parent?: ByteBudget,
  ) {}

  /** Whether any client may add `bytes`. Cheaper than {@link admits}, which needs the client's name. */
  fits(bytes: number): boolean {
    return this.total + bytes <= this.capacity && this.parent?.fits(bytes) !== false;
  }

  admits(client: string, bytes: number, isBulk = false): boolean {
    if (this.parent?.admits(client, bytes, isBulk) === false) return false;
    const { total, capacity } = this;
    // A single list may be larger than the whole budget.
    if (total + bytes <= capacity || (isBulk && total < capacity / 8)) return true;
    return this.fitsReserve(client, bytes, isBulk);
  }

  /** Whether the client holds so little that it may add `bytes` even if the budget is full. */
  fitsReserve(client: string, bytes: number, isBulk = false): boolean {
    const { total, capacity } = this;
    const { bulkBytes = 0, otherBytes = 0 } = this.#byClient.get(client) ?? {};
    return (isBulk ? bulkBytes : 0) + otherBytes + bytes <= capacity / 8 && total + bytes <= 2 * capacity;
  }

  /** Counts bytes, admitted or not. Negative bytes are freed. */
  add(client: string, bytes: number, isBulk = false): void {
    this.parent?.add(client, bytes, isBulk);
    const held = this.#byClient.get(client) ?? { bulkBytes: 0, otherBytes: 0 };
    if (isBulk) held.bulkBytes += bytes;
    else held.otherBytes += bytes;
    this.total += bytes;
    if (held.bulkBytes + held.otherBytes === 0) this.#byClient.delete(client);
    else this.#byClient.set(client, held);
  }

  /** Counts one item until the returned function is called. However large it is, it leaves the reserve to others. */
  hold(client: string, bytes: number, isBulk = false): () => void {
    const counted = Math.min(bytes, this.parent?.capacity ?? this.capacity);
    this.add(client, counted, isBulk);
    return () => this.add(client, -counted, isBulk);
  }
}

/** The responses of all protocols that clients have not read yet. */
export const unreadResponses = new ByteBudget(unreadRangeBytesMax);
