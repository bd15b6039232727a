/** The revisions that watchers can be sent: recent ones from memory, and older ones from the stored history. */
import { isRefusal } from "../base/errors";
import type { Revision } from "../base/ids";
import type { RevisionChanges } from "../state/mvcc/changes";
import type { History } from "../state/mvcc/history";
import { joinedBytesMax } from "./bounds";
import type { ScanWindow } from "./collect";
import { HistoryReader, type ReadLimits } from "./history-reader";
import { RevisionEvents } from "./revision-events";
import type { Group } from "./stream";
import { Tail } from "./tail";
import { WindowCache } from "./window-cache";

export class Revisions {
  readonly #tail: Tail;
  readonly #windows = new WindowCache();
  #history: History;
  #reader: HistoryReader;
  #current: Revision;
  /** The last revision that was too large for one step. `#tail` may not hold it, and reading it again takes long. */
  #large: RevisionEvents | undefined;

  constructor(history: History) {
    this.#history = history;
    this.#reader = new HistoryReader(history);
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
    return this.#tail.size > 0 || this.#large !== undefined || !this.#windows.isEmpty;
  }

  moveTo(revision: Revision): void {
    this.#current = revision;
  }

  replaceHistory(history: History): void {
    this.#history = history;
    this.#reader = new HistoryReader(history);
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

  /** Brings the revisions in memory back within their limits, after previous values were loaded for them. */
  trimMemory(): void {
    this.#tail.trim();
    this.#windows.trim();
  }

  /** Empties the tail, which then starts after the current revision. */
  restartTail(): void {
    this.#tail.restart(this.#current + 1);
  }

  freeMemory(): void {
    this.restartTail();
    this.#large = undefined;
    this.#windows.clear();
  }

  /** True if the revision was compacted and is not in memory either. */
  isLost(revision: Revision): boolean {
    return revision < this.compacted && revision < this.#tail.from && revision !== this.#large?.revision;
  }

  /**
   * Returns a window that contains revision `from`, with at least the changes that `group` watches. Returns undefined
   * if that revision was compacted. Yields between steps.
   */
  *read(group: Group, from: Revision, limits: ReadLimits): Generator<void, ScanWindow | undefined> {
    if (from >= this.#tail.from) return this.#scanTail(from, limits);
    const large = this.#large;
    if (large?.revision === from) return { from, entries: [large], next: from + 1 };
    const cached = this.#windows.find(group, from);
    if (cached !== undefined) return cached;
    try {
      const scanTo = large !== undefined && large.revision > from ? large.revision - 1 : this.#current;
      const window = yield* this.#reader.read(group, from, this.#current, scanTo, limits);
      if (window.onlyFor === undefined)
        this.#large = window.entries.find(({ bytes }) => bytes > joinedBytesMax) ?? this.#large;
      if (group.members > 1) this.#windows.add(group, window);
      return window;
    } catch (error) {
      if (isRefusal(error, "compacted")) return undefined;
      throw error;
    }
  }

  #scanTail(from: Revision, { revisionsMax, bytesMax }: ReadLimits): ScanWindow {
    const entries = this.#tail.read(from, revisionsMax, bytesMax);
    const last = entries[entries.length - 1];
    // If the read reached the newest entry of `#tail`, it covers everything up to `#current`. `#current` can be
    // higher than `last.revision`, because `#tail` omits revisions that changed no key.
    const complete = last === undefined || last === this.#tail.newest;
    return { from, entries, next: complete ? this.#current + 1 : last.revision + 1 };
  }
}
