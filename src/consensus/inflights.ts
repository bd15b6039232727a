/** Append messages that one follower has not acknowledged yet. Their number and their bytes are limited. */
import type { LogIndex } from "../base/ids";

export class Inflights {
  readonly #messagesMax: number;
  readonly #bytesMax: number;
  /**
   * `#indexes` and `#sizes` form a ring buffer with each message's last entry index and byte size. The oldest message
   * is at `#head`. The buffer grows as needed, up to `#messagesMax`.
   */
  #indexes: LogIndex[] = [];
  #sizes: number[] = [];
  #head = 0;
  #count = 0;
  #bytes = 0;

  constructor(messagesMax: number, bytesMax: number) {
    this.#messagesMax = messagesMax;
    this.#bytesMax = bytesMax;
  }

  get count(): number {
    return this.#count;
  }
  get bytes(): number {
    return this.#bytes;
  }
  /**
   * True when no further message may be sent. One message may take the total above the byte limit. Otherwise a message
   * larger than the limit could never be sent.
   */
  get full(): boolean {
    return this.#count >= this.#messagesMax || this.#bytes >= this.#bytesMax;
  }

  add(lastIndex: LogIndex, bytes: number): void {
    if (this.#count === this.#indexes.length) this.#grow();
    const at = (this.#head + this.#count) % this.#indexes.length;
    this.#indexes[at] = lastIndex;
    this.#sizes[at] = bytes;
    this.#count++;
    this.#bytes += bytes;
  }

  /** The follower acknowledged everything up to `index`. */
  freeTo(index: LogIndex): void {
    while (this.#count > 0 && this.#indexes[this.#head]! <= index) {
      this.#bytes -= this.#sizes[this.#head]!;
      this.#head = (this.#head + 1) % this.#indexes.length;
      this.#count--;
    }
  }

  clear(): void {
    this.#indexes = [];
    this.#sizes = [];
    this.#head = 0;
    this.#count = 0;
    this.#bytes = 0;
  }

  #grow(): void {
    const size = Math.max(8, this.#indexes.length * 2);
    const indexes: LogIndex[] = Array.from({ length: size }, () => 0);
    const sizes: number[] = Array.from({ length: size }, () => 0);
    for (let i = 0; i < this.#count; i++) {
      const from = (this.#head + i) % this.#indexes.length;
      indexes[i] = this.#indexes[from]!;
      sizes[i] = this.#sizes[from]!;
    }
    this.#indexes = indexes;
    this.#sizes = sizes;
    this.#head = 0;
  }
}
