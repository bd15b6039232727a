/** The revisions that watchers can be sent: recent ones from memory, and older ones from the stored history. */
import { assert } from "../base/assert";
import { isRefusal } from "../base/errors";
import type { Revision } from "../base/ids";
import type { RevisionChanges } from "../state/mvcc/changes";
import type { History, PartlyRead } from "../state/mvcc/history";
import { joinedBytesMax } from "./bounds";
import type { ScanWindow } from "./collect";
import { RevisionEvents } from "./revision-events";
import { Tail } from "./tail";

export class Revisions {
  readonly #tail: Tail;
  #history: History;
  #current: Revision;
  /** The last revision that was too large for one step. `#tail` may not hold it, and reading it again takes long. */
  #large: RevisionEvents | undefined;

  constructor(history: History) {
    this.#history = history;
    this.#current = history.revision;
    this.#tail = new Tail(this.#current + 1);
  }

  /** The newest revision that was published. */
  get current(): Revision {
    return this.#current;
  }

  get compacted(): Revision {
    return this.#history.compactedRevision;
  }

  get tail(): Pick<Tail, "from" | "size"> {
    return this.#tail;
  }

  get holdsMemory(): boolean {
    return this.#tail.size > 0 || this.#large !== undefined;
  }

  moveTo(revision: Revision): void {
    this.#current = revision;
  }

  replaceHistory(history: History): void {
    this.#history = history;
    this.#current = history.revision;
    this.freeMemory();
  }

  eventsOf(source: RevisionChanges): RevisionEvents {
    return new RevisionEvents(source, this.#history);
  }

  keepRecent(entry: RevisionEvents): void {
    this.#tail.push(entry);
  }

  keepLarge(entry: RevisionEvents): void {
    this.#large = entry;
  }

  /** Brings the tail back within its limits, after previous values were loaded for its revisions. */
  trimTail(): void {
    this.#tail.trim();
  }

  /** Empties the tail, which then starts after the current revision. */
  restartTail(): void {
    this.#tail.restart(this.#current + 1);
  }

  freeMemory(): void {
    this.restartTail();
    this.#large = undefined;
  }

  /** True if the revision was compacted and is not in memory either. */
  isLost(revision: Revision): boolean {
    return revision < this.compacted && revision < this.#tail.from && revision !== this.#large?.revision;
  }

  /**
   * Reads the changes from revision `from` on, up to the limits. Returns undefined if that revision was compacted. If
   * it is too large for one step, the result must be passed as `resumed` to the next step.
   */
  scan(
    from: Revision,
    revisionsMax: number,
    bytesMax: number,
    resumed: PartlyRead | undefined,
  ): ScanWindow | PartlyRead | undefined {
    if (from >= this.#tail.from) return this.#scanTail(from, revisionsMax, bytesMax);
    const large = this.#large;
    if (large?.revision === from) return { from, entries: [large], next: from + 1 };
    try {
      const to = large !== undefined && large.revision > from ? large.revision - 1 : this.#current;
      const read = this.#history.changes(from, to, revisionsMax, bytesMax, resumed);
      if (read.partial !== undefined) return read.partial;
      assert(read.next > from, `reading the history made no progress at revision ${from}`);
      const entries = read.revisions.map((source) => this.eventsOf(source));
      this.#large = entries.find(({ bytes }) => bytes > joinedBytesMax) ?? large;
      return { from, entries, next: Math.min(read.next, this.#current + 1) };
    } catch (error) {
      if (isRefusal(error, "compacted")) return undefined;
      throw error;
    }
  }

  #scanTail(from: Revision, revisionsMax: number, bytesMax: number): ScanWindow {
    const entries = this.#tail.read(from, revisionsMax, bytesMax);
    const last = entries[entries.length - 1];
    // If the read reached the newest entry of `#tail`, it covers everything up to `#current`. `#current` can be
    // higher than `last.revision`, because `#tail` omits revisions that changed no key.
    const complete = last === undefined || last === this.#tail.newest;
    return { from, entries, next: complete ? this.#current + 1 : last.revision + 1 };
  }
}
