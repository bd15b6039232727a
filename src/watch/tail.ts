/** The newest revisions in memory, so that watchers that are a little late need no read of the database. */
import type { Revision } from "../ids";
import { tailBytesMax, tailRevisionsMax } from "./bounds";
import type { RevisionEvents } from "./revision-events";

export class Tail {
  /** Slots below `#head` are empty. */
  #entries: (RevisionEvents | undefined)[] = [];
  #head = 0;
  #bytes = 0;
  #from: Revision;

  constructor(from: Revision) {
    this.#from = from;
  }

  /** The revision from which on all changes are in memory. */
  get from(): Revision {
    return this.#from;
  }

  /** Number of revisions held. */
  get size(): number {
    return this.#entries.length - this.#head;
  }

  /** The newest revision with changes that is held. */
  get newest(): RevisionEvents | undefined {
    return this.#entries[this.#entries.length - 1];
  }

  /** Forgets everything; what is pushed next starts at `from` or later. */
  restart(from: Revision): void {
    this.#entries = [];
    this.#head = 0;
    this.#bytes = 0;
    this.#from = from;
  }

  push(entry: RevisionEvents): void {
    this.#entries.push(entry);
    this.#bytes += entry.bytes;
    entry.keeper = this;
    this.trim();
    if (this.#head > 1_024 && this.#head * 2 > this.#entries.length) {
      this.#entries = this.#entries.slice(this.#head);
      this.#head = 0;
    }
  }

  /**
   * Adds bytes of previous values that were read for this revision. The next {@link trim} drops old revisions
   * if the limit is passed.
   */
  grew(revision: Revision, bytes: number): void {
    if (revision >= this.#from) this.#bytes += bytes;
  }

  /** Forgets the oldest revisions until the rest is within the bounds. */
  trim(): void {
    while (this.size > tailRevisionsMax || this.#bytes > tailBytesMax) this.#drop();
  }

  #drop(): void {
    const dropped = this.#entries[this.#head]!;
    this.#entries[this.#head] = undefined;
    this.#head++;
    this.#bytes -= dropped.bytes;
    this.#from = dropped.revision + 1;
    if (this.#head === this.#entries.length) {
      this.#entries = [];
      this.#head = 0;
    }
  }

  /** The held revisions from `from` on, oldest first: as many as the limits allow, but at least one. */
  read(from: Revision, revisionsMax: number, bytesMax: number): readonly RevisionEvents[] {
    let low = this.#head;
    let high = this.#entries.length;
    while (low < high) {
      const middle = (low + high) >>> 1;
      if (this.#entries[middle]!.revision < from) low = middle + 1;
      else high = middle;
    }
    let end = low;
    let bytes = 0;
    while (end < this.#entries.length && end - low < revisionsMax && bytes <= bytesMax) {
      bytes += this.#entries[end]!.bytes;
      end++;
    }
    return this.#entries.slice(low, end) as RevisionEvents[];
  }
}
