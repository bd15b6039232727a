/**
 * The replicated log as consensus sees it: the newest entries, the terms of older ones, and these indexes:
 *
 *     start ≤ applied ≤ delivered ≤ commit ≤ last
 *
 * Entries up to `delivered` were handed out to be applied. Old entries leave memory in `trim`,
 * but only once they are on disk and delivered. They are read from storage when they are needed again.
 */
import { assert } from "../base/assert";
import { emptyBytes } from "../base/bytes";
import type { LogIndex, Term } from "../base/ids";
import type { InitialState } from "./options";
import { TermRuns } from "./term-runs";
import type { Entry, EntryKind, SnapshotPosition } from "./types";
import { Unstable } from "./unstable";

/** Added to the size of each entry's data when entries are counted against a byte limit. */
const entryOverheadBytes = 32;
/**
 * The tail shrinks to this size when no follower needs it. That is enough for a new leader to serve a follower that is
 * slightly behind. A longer tail would survive young garbage collections, and accumulate until a full one.
 */
export const spareTailBytes = 64 * 1024;

export function entryBytes(entry: Entry): number {
  return entry.data.length + entryOverheadBytes;
}

const vacated: Entry = { term: 0, index: 0, kind: "command", data: emptyBytes };
const noEntries: readonly Entry[] = [];

export class Log {
  readonly unstable: Unstable;
  readonly #terms = new TermRuns();
  /** The entries in memory, starting at `#tail[#head]`. Earlier slots are unused, and are removed in bulk. */
  #tail: Entry[];
  #head = 0;
  #tailFirst: LogIndex;
  #tailBytes = 0;
  readonly #tailBytesMax: number;
  #startIndex: LogIndex;
  #startTerm: Term | undefined;
  #last: LogIndex;
  #commit: LogIndex;
  #delivered: LogIndex;
  #applied: LogIndex;
  /** Unapplied configuration entries, oldest first. */
  #configurations: LogIndex[] = [];
  /**
   * Entries up to this index were not read from disk at startup. Their kind is unknown, so any of them may be a
   * membership change.
   */
  readonly #unseenThrough: LogIndex;
  /**
   * These two fields are used when the next entries to apply must be read from storage. `#deliveryAskedFor` is the
   * first index that was requested. `#supplied` holds the entries that storage returned.
   */
  #deliveryAskedFor: LogIndex = 0;
  #supplied: readonly Entry[] = noEntries;

  constructor(initial: Omit<InitialState, "configuration">, tailBytesMax: number) {
    const { hardState, start, tail, lastIndex, applied } = initial;
    assert(
      start.index <= applied,
      `the log starts at index ${start.index}, after the applied index ${applied}`,
    );
    assert(applied <= lastIndex, `applied index ${applied} is beyond the last log index ${lastIndex}`);
    assert(
      hardState.commit <= lastIndex,
      `commit index ${hardState.commit} is beyond the last log index ${lastIndex}`,
    );
    const commit = Math.max(hardState.commit, applied);
    const tailFirst = tail[0]?.index ?? lastIndex + 1;
    assert(
      tailFirst + tail.length === lastIndex + 1,
      `log tail starting at ${tailFirst} does not end at ${lastIndex}`,
    );
    assert(
      tailFirst <= commit + 1,
      `log tail starting at ${tailFirst} leaves a gap after commit index ${commit}`,
    );
    assert(
      tail.length > 0 || lastIndex === start.index,
      `the log tail must contain the last entry, ${lastIndex}`,
    );
    assert(
      tailFirst > start.index,
      `log tail starting at ${tailFirst} precedes the start of the log, ${start.index}`,
    );
    this.#tail = [...tail];
    this.#tailFirst = tailFirst;
    this.#tailBytesMax = tailBytesMax;
    this.#startIndex = start.index;
    this.#startTerm = start.term;
    this.#last = lastIndex;
    this.#commit = commit;
    this.#delivered = applied;
    this.#applied = applied;
    this.#unseenThrough = tailFirst - 1;
    for (let i = 0; i < tail.length; i++) {
      const entry = tail[i]!;
      assert(entry.index === tailFirst + i, `log tail has entry ${entry.index} at index ${tailFirst + i}`);
      this.#terms.append(entry.index, entry.term);
      this.#tailBytes += entryBytes(entry);
      if (entry.kind === "configuration" && entry.index > applied) this.#noteConfiguration(entry.index);
    }
    this.unstable = new Unstable(lastIndex, hardState.term, hardState.vote);
  }

  get startIndex(): LogIndex {
    return this.#startIndex;
  }
  get lastIndex(): LogIndex {
    return this.#last;
  }
  get commit(): LogIndex {
    return this.#commit;
  }
  get applied(): LogIndex {
    return this.#applied;
  }
  /** First entry in memory; `lastIndex + 1` when there is none. */
  get tailFirst(): LogIndex {
    return this.#tailFirst;
  }
  get tailBytes(): number {
    return this.#tailBytes;
  }

  get lastTerm(): Term {
    const term = this.term(this.#last);
    assert(term !== undefined, () => `term of the last entry ${this.#last} is unknown`);
    return term;
  }

  /**
   * The term of entry `index`. Undefined if the entry is outside the log, or is an old one that has not been read from
   * disk since startup.
   */
  term(index: LogIndex): Term | undefined {
    if (index === this.#startIndex) return this.#startTerm;
    if (index < this.#startIndex || index > this.#last) return undefined;
    return this.#terms.at(index);
  }

  /** Whether a candidate's log, given by its last entry, is at least as up to date as our log (paper §5.4.1). */
  isUpToDate(lastIndex: LogIndex, lastTerm: Term): boolean {
    const own = this.lastTerm;
    return lastTerm > own || (lastTerm === own && lastIndex >= this.#last);
  }

  /** The highest index up to `index` whose term is at most `term`; see {@link TermRuns.lastAtMost}. */
  lastAtMost(index: LogIndex, term: Term): LogIndex {
    return Math.max(this.#startIndex, this.#terms.lastAtMost(Math.min(index, this.#last), term));
  }

  /** Adds a new entry at the end. */
  push(term: Term, kind: EntryKind, data: Uint8Array): LogIndex {
    const index = this.#last + 1;
    this.#pushEntry({ term, index, kind, data });
    return index;
  }

  #pushEntry(entry: Entry): void {
    this.#terms.append(entry.index, entry.term);
    this.#tail.push(entry);
    this.#last = entry.index;
    this.#tailBytes += entry.data.length + entryOverheadBytes;
    if (entry.kind === "configuration") this.#noteConfiguration(entry.index);
  }

  /**
   * Notes that entry `index` is a membership change, and marks the previous change as committed. This is safe,
   * because a leader proposes a change only after it has applied the previous one (R9).
   *
   * Without this, a member with a stale commit index could campaign with a configuration that is two changes old. A
   * majority of that configuration need not overlap with a majority of the current one (R10).
   */
  #noteConfiguration(index: LogIndex): void {
    const before = this.#configurations[this.#configurations.length - 1];
    this.#configurations.push(index);
    if (before !== undefined) this.commitTo(before);
  }

  /**
   * Adds entries from the leader. The caller has checked that both logs match up to the preceding entry. Entries
   * that this log already has are skipped. At the first conflict (same index, different term), the rest of this log
   * is replaced (paper §5.3).
   */
  merge(entries: readonly Entry[]): void {
    for (const entry of entries) {
      if (entry.index <= this.#last) {
        const own = entry.index <= this.#startIndex ? undefined : this.term(entry.index);
        // A term can be unknown only for a committed entry, and a committed entry never conflicts with the leader's
        // log.
        if (own === undefined || own === entry.term) continue;
        this.#truncateFrom(entry.index);
      }
      this.#pushEntry(entry);
    }
  }

  #truncateFrom(index: LogIndex): void {
    assert(
      index > this.#commit,
      () => `entry ${index} is committed (${this.#commit}) and cannot be replaced`,
    );
    const keep = this.#head + (index - this.#tailFirst);
    assert(
      keep >= this.#head,
      () => `entry ${index} was evicted from memory (first index ${this.#tailFirst}) before it was committed`,
    );
    for (let i = keep; i < this.#tail.length; i++) this.#tailBytes -= entryBytes(this.#tail[i]!);
    this.#tail.length = keep;
    this.#last = index - 1;
    this.#terms.truncateFrom(index);
    this.unstable.truncateFrom(index);
    const configurations = this.#configurations;
    while (configurations.length > 0 && configurations[configurations.length - 1]! >= index)
      configurations.pop();
  }

  /** Commits the oldest configuration entry that is not applied, if there is one. */
  commitNextConfiguration(): void {
    if (!this.hasUnappliedConfiguration) this.commitTo(this.#configurations[0] ?? 0);
  }

  /** Raises the commit index to `index`. Never lowers it (R14). */
  commitTo(index: LogIndex): void {
    if (index <= this.#commit) return;
    assert(index <= this.#last, () => `commit index ${index} is beyond the last log index ${this.#last}`);
    this.#commit = index;
  }

  /** Sum of the sizes of entries in [low, high], which must be in memory. */
  bytesBetween(low: LogIndex, high: LogIndex): number {
    let bytes = 0;
    const base = this.#head - this.#tailFirst;
    for (let index = low; index <= high; index++) bytes += entryBytes(this.#tail[base + index]!);
    return bytes;
  }

  /**
   * Returns entries starting at `low`, up to about `bytesMax` bytes in total. The first entry is included whatever
   * its size. Returns undefined if entry `low` is no longer in memory.
   */
  from(low: LogIndex, bytesMax: number): readonly Entry[] | undefined {
    if (low > this.#last) return noEntries;
    if (low < this.#tailFirst) return undefined;
    const begin = this.#head + (low - this.#tailFirst);
    let end = begin + 1;
    let bytes = entryBytes(this.#tail[begin]!);
    for (; end < this.#tail.length; end++) {
      bytes += entryBytes(this.#tail[end]!);
      if (bytes > bytesMax) break;
    }
    return this.#tail.slice(begin, end);
  }

  /** Returns the entries that have not yet been passed to storage in a Ready. */
  unpersisted(): readonly Entry[] {
    const { handed } = this.unstable;
    return handed === this.#last ? noEntries : this.#tail.slice(this.#head + (handed + 1 - this.#tailFirst));
  }

  /**
   * The last index that may be applied. An entry must be both committed and on this member's own disk. If it were
   * applied before it is on disk, a crash could leave the state ahead of the log. The next start would report that
   * as corruption.
   */
  get #deliverable(): LogIndex {
    return Math.min(this.#commit, this.unstable.persisted);
  }

  /** Whether `deliver` or `wantedForDelivery` has something to return. */
  get hasDelivery(): boolean {
    const next = this.#delivered + 1;
    if (next > this.#deliverable) return false;
    return next >= this.#tailFirst || this.#supplied.length > 0 || this.#deliveryAskedFor !== next;
  }

  /** The next committed entries to apply. */
  deliver(): readonly Entry[] {
    const next = this.#delivered + 1;
    const limit = this.#deliverable;
    if (next > limit) return noEntries;
    let entries: readonly Entry[];
    if (next >= this.#tailFirst) {
      const base = this.#head - this.#tailFirst;
      entries = this.#tail.slice(base + next, base + limit + 1);
    } else {
      entries = this.#supplied;
      this.#supplied = noEntries;
    }
    const newest = entries[entries.length - 1];
    if (newest !== undefined) {
      assert(
        entries[0]!.index === next,
        () => `the next entry to apply is ${entries[0]!.index}, expected ${next}`,
      );
      this.#delivered = newest.index;
    }
    return entries;
  }

  /**
   * If the next entries to apply are not in memory, returns the range to read from storage. Each range is returned
   * only once.
   */
  wantedForDelivery(): { low: LogIndex; high: LogIndex } | undefined {
    const low = this.#delivered + 1;
    if (low > this.#deliverable || low >= this.#tailFirst) return undefined;
    if (this.#deliveryAskedFor === low) return undefined;
    this.#deliveryAskedFor = low;
    return { low, high: Math.min(this.#deliverable + 1, this.#tailFirst) };
  }

  /**
   * Receives entries that were read from storage, and remembers their terms. If they are the next entries to apply,
   * they are also kept for `deliver`.
   */
  supply(low: LogIndex, entries: readonly Entry[]): void {
    this.#terms.prepend(entries);
    if (this.#deliveryAskedFor !== low || this.#delivered + 1 !== low || low >= this.#tailFirst) return;
    assert(entries.length > 0, () => `committed entry ${low} was removed from storage before it was applied`);
    assert(entries[0]!.index === low, () => `storage returned entry ${entries[0]!.index}, expected ${low}`);
    const limit = this.#deliverable;
    this.#supplied =
      entries[entries.length - 1]!.index <= limit ? entries : entries.slice(0, limit + 1 - low);
    this.#deliveryAskedFor = 0;
  }

  /** Whether entries read from storage still match the log, which may have been overwritten since. */
  agreesWith(entries: readonly Entry[]): boolean {
    for (const entry of entries) {
      if (entry.index > this.#last) return false;
      if (entry.index <= this.#startIndex) continue;
      const term = this.#terms.at(entry.index);
      if (term !== undefined && term !== entry.term) return false;
    }
    return true;
  }

  appliedTo(index: LogIndex): void {
    if (index <= this.#applied) return;
    assert(
      index <= this.#delivered,
      () => `applied index ${index} is beyond the delivered index ${this.#delivered}`,
    );
    this.#applied = index;
    while (this.#configurations.length > 0 && this.#configurations[0]! <= index) this.#configurations.shift();
  }

  /** True if the log may contain a membership change that is not applied, whether or not it is known to be committed. */
  get hasPendingConfiguration(): boolean {
    return this.#configurations.length > 0 || this.hasUnappliedConfiguration;
  }

  /** True if the log may contain a membership change that is committed but not yet applied (R10). */
  get hasUnappliedConfiguration(): boolean {
    if (this.#applied < Math.min(this.#unseenThrough, this.#commit)) return true;
    return this.#configurations.length > 0 && this.#configurations[0]! <= this.#commit;
  }

  /**
   * Evicts the oldest entries from memory to stay within `#tailBytesMax`, or within `spareTailBytes` for those up to
   * `replicated`, which this member need not send. An entry must first be persisted and handed out to be applied.
   */
  trim(replicated: LogIndex): void {
    const limit = Math.min(this.unstable.persisted, this.#delivered);
    while (this.#tailBytes > this.#tailBytesMax && this.#tailFirst <= limit) this.#dropFirst();
    const unneeded = Math.min(limit, replicated);
    while (this.#tailBytes > spareTailBytes && this.#tailFirst <= unneeded) this.#dropFirst();
    this.#removeVacated();
  }

  #dropFirst(): void {
    this.#tailBytes -= entryBytes(this.#tail[this.#head]!);
    this.#tail[this.#head] = vacated;
    this.#head++;
    this.#tailFirst++;
  }

  #removeVacated(): void {
    if (this.#head < 1024 || this.#head * 2 < this.#tail.length) return;
    this.#tail = this.#tail.slice(this.#head);
    this.#head = 0;
  }

  /** Called after storage has deleted the entries up to and including `index`. Drops them from memory too. */
  compactTo(index: LogIndex, term: Term | undefined): void {
    if (index <= this.#startIndex) return;
    assert(index <= this.#applied, `truncation index ${index} is beyond the applied index ${this.#applied}`);
    this.#startTerm = this.term(index) ?? term;
    this.#startIndex = index;
    while (this.#tailFirst <= index && this.#head < this.#tail.length) this.#dropFirst();
    this.#removeVacated();
    this.#terms.dropThrough(index);
    if (index === this.#last) this.#terms.clear();
  }

  /** Called after a snapshot has replaced the state. Empties the log. The next entry will be `position.index + 1`. */
  resetTo(position: SnapshotPosition): void {
    assert(
      position.index > this.#commit,
      `snapshot index ${position.index} is not beyond the commit index ${this.#commit}`,
    );
    this.#tail = [];
    this.#head = 0;
    this.#tailFirst = position.index + 1;
    this.#tailBytes = 0;
    this.#terms.clear();
    this.#configurations = [];
    this.#supplied = noEntries;
    this.#deliveryAskedFor = 0;
    this.#startIndex = position.index;
    this.#startTerm = position.term;
    this.#last = position.index;
    this.#commit = position.index;
    this.#delivered = position.index;
    this.#applied = position.index;
    this.unstable.resetTo(position.index);
  }

  /**
   * The commit index to store in the hard state, capped at the last entry on disk. So after a torn write the
   * stored commit index never points past the end of the log.
   */
  get durableCommit(): LogIndex {
    return this.#deliverable;
  }
}
