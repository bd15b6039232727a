/** Keeps the newest revisions in memory, so that slightly lagging watchers catch up without reading the database. */
import type { Revision } from "../base/ids";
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

  /** All changes at or after this revision are in memory. */
  get from(): Revision {
    return this.#from;
  }

  /** The number of revisions in memory. */
  get size(): number {
    return this.#entries.length - this.#head;
  }

  /** The events of the newest revision in memory. */
  get newest(): RevisionEvents | undefined {
    return this.#entries[this.#entries.length - 1];
  }

  /** Drops all revisions. The next revision pushed must be `from` or later. */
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
   * Counts the memory of a `prev_kv` that was loaded for `revision`. If the total now exceeds `tailBytesMax`, the next
   * {@link trim} drops old revisions.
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

  /** Returns revisions starting at `from`, oldest first. Their total size may exceed `bytesMax` by one revision. */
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
