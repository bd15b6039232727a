/** Reserves memory for each message of a stream, from when it is queued until it has been written. */
import type { Holder, MemoryBudget, Reservation } from "./memory-budget";

/** A message is held as protobuf, as objects, as JSON and in the socket's buffer. */
const messageFactor = 4;
/** While a stream waits, more events can arrive for it. So it waits for the size of a full response of the watch hub. */
const awaitedBytesMin = 1024 ** 2;

export class StreamMemory {
  /** Set while the stream waits for memory. It never rejects. */
  waiting: Promise<void> | undefined;
  /** Memory for the next message, after a wait. */
  #granted: Reservation | undefined;
  /** One for each message, oldest first. */
  readonly #held: Reservation[] = [];
  #cancelWait: (() => void) | undefined;
  #closed = false;

  constructor(
    private readonly budget: MemoryBudget,
    private readonly holder: Holder,
  ) {}

  /** Whether the stream has waited, and has not yet used the memory that it got. */
  get isGranted(): boolean {
    return this.#granted !== undefined;
  }

  /** Whether a message of `bytes` may be queued now. If not, it may once {@link waiting} has resolved. */
  admits(bytes: number): boolean {
    const { budget, holder } = this;
    if (this.#granted !== undefined || budget.admits(holder, messageFactor * bytes)) return true;
    const awaitedBytes = messageFactor * Math.max(bytes, awaitedBytesMin);
    this.waiting ??= budget
      .reserve(holder, awaitedBytes, (cancel) => (this.#cancelWait = cancel))
      .then(
        (granted) => (this.#closed ? granted.release() : void (this.#granted = granted)),
        // The stream was closed.
        () => {},
      )
      .finally(() => (this.waiting = undefined));
    return false;
  }

  queued(bytes: number): void {
    this.#held.push(this.budget.take(this.holder, messageFactor * bytes));
    this.#granted?.release();
    this.#granted = undefined;
  }

  /** Releases all but the newest `messages`. */
  keepOnly(messages: number): void {
    while (this.#held.length > messages) this.#held.shift()!.release();
  }

  close(): void {
    this.#closed = true;
    this.#cancelWait?.();
    this.#granted?.release();
    this.keepOnly(0);
  }
}
