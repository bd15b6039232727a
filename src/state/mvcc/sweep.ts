/**
 * Physical compaction. A pass first finds the obsolete key versions in the key index. Then it deletes their rows in row
 * order, so that each page of the database is written once. Rows that stay are not read.
 */
import type { Revision } from "../../base/ids";
import { DamagedStateError } from "../database/damage";
import type { Moments } from "../safeguards/moments";
import type { Writers } from "../history/writers";
import { parseRecord, RecordFields } from "./record";
import { RecordArena } from "./record-arena";
import { RowSet } from "./row-set";
import type { MvccStore } from "./store";

/** Removing a row takes as long as examining this many keys or versions in the index. */
const visitsPerRow = 64;
const pageBytes = 4096;
/** A step also has a byte budget: `pageBytes` for each row that it may remove, clamped to these limits. */
const stepBytesMin = 384 * 1024;
const stepBytesMax = 2 * 1024 ** 2;
/** The fixed cost of copying one key version for a named moment, expressed in bytes. */
const keptRowBytes = 16 * 1024;

export interface SweepStep {
  /** Nothing is left to remove. */
  readonly done: boolean;
  /** True if the sweep must wait, because a reader still needs the key versions that are left to remove. */
  readonly waiting: boolean;
  /** Number of rows removed. */
  readonly removed: number;
}

/** The state of one compaction pass. It is not persisted: after a restart, a new pass finds the remaining versions. */
class Pass {
  readonly obsolete = new RowSet();
  /** Where the search of the index continues. Undefined when it is complete. */
  next: { readonly key: string; readonly version: number } | undefined = { key: "", version: 0 };
  lastRemoved = 0;

  constructor(readonly target: Revision) {}
}

/**
 * Removes compacted versions. Each key keeps:
 * - all versions above the compacted revision;
 * - its newest version at or below the compacted revision, unless that is a tombstone strictly below it.
 */
export class Sweep {
  readonly #fields = new RecordFields();
  /** Reads below this revision are unsafe: the sweep may already have removed key versions that they need. */
  #reached: Revision;
  #pass: Pass | undefined;

  constructor(
    readonly store: MvccStore,
    readonly moments: Pick<Moments, "keep">,
    readonly writers: Pick<Writers, "removed">,
  ) {
    // An earlier run of the process may already have removed versions up to the compacted revision.
    this.#reached = store.compactedRevision;
  }

  get reached(): Revision {
    return this.#reached;
  }

  get pending(): boolean {
    const { position } = this.store.journal;
    return position.sweptRevision < position.compactedRevision;
  }

  /** Removes up to `rowsMax` rows, or spends about as much time on finding them. */
  step(rowsMax: number): SweepStep {
    const { journal, rows, pins } = this.store;
    const { position } = journal;
    if (!this.pending) return { done: true, waiting: false, removed: 0 };
    const allowed = Math.min(position.compactedRevision, pins.oldest);
    if (allowed < (this.#pass?.target ?? position.sweptRevision + 1))
      return { done: false, waiting: true, removed: 0 };
    const pass = (this.#pass ??= new Pass(allowed));
    if (pass.target > this.#reached) this.#reached = pass.target;
    this.#search(pass, rowsMax * visitsPerRow);
    const removed = pass.next === undefined ? this.#removeSome(pass, rowsMax) : 0;
    if (pass.next !== undefined || pass.obsolete.size > 0) return { done: false, waiting: false, removed };
    this.#pass = undefined;
    journal.write(0);
    position.sweptRevision = pass.target;
    // Older releases resume compaction after `sweptSequence`. It points before the rows of the target revision, because
    // tombstones at that revision were kept and must be visited again.
    position.sweptSequence = (rows.firstFrom(pass.target) ?? position.nextSequence) - 1;
    return { done: !this.pending, waiting: this.pending && allowed === pass.target, removed };
  }

  /**
   * Collects obsolete versions from the key index. Nothing is removed until the search is complete, so the index of a
   * version within its key stays valid between steps.
   */
  #search(pass: Pass, visitsMax: number): void {
    const { next: from, obsolete, target } = pass;
    if (from === undefined) return;
    let left = visitsMax;
    pass.next = undefined;
    this.store.index.walkWithHistory(from.key, (key, entry) => {
      const count = entry.removedBy(target);
      let version = from.version > 0 && key === from.key ? from.version : 0;
      for (; version < count && left > 0; version++, left--)
        obsolete.add(Math.abs(entry.sequenceOf(version)));
      if (left-- > 0) return true;
      pass.next = { key, version };
      return false;
    });
  }

  #removeSome(pass: Pass, rowsMax: number): number {
    const bytesMax = Math.min(stepBytesMax, Math.max(stepBytesMin, rowsMax * pageBytes));
    let removed = 0;
    for (let bytes = 0; removed < rowsMax && bytes < bytesMax && pass.obsolete.size > 0; removed++) {
      const sequence = pass.obsolete.after(pass.lastRemoved)!;
      bytes += this.#remove(sequence, sequence - pass.lastRemoved);
      pass.obsolete.delete(sequence);
      pass.lastRemoved = sequence;
    }
    return removed;
  }

  /**
   * Removes one row, and returns the cost in bytes. `distance` is the number of rows since the previously removed one.
   */
  #remove(sequence: number, distance: number): number {
    const { index, rows, trail, journal } = this.store;
    journal.scan?.removing(sequence);
    const { main, sub, checksum, storedBytes, record, start } = rows.peek(
      sequence,
      trail?.before ?? Infinity,
      new RecordArena(),
    );
    const { keyStart, keyEnd, version } = parseRecord(record, this.#fields, start);
    const key = Buffer.prototype.latin1Slice.call(record, keyStart, keyEnd);
    const entry = index.find(key);
    if (entry === undefined || Math.abs(entry.oldestSequence) !== sequence)
      throw new DamagedStateError(`row ${sequence} does not belong to any key`);
    // SQLite also rewrites the rows that share a page with this one.
    const rewrittenBytes = storedBytes + Math.min(pageBytes, (distance - 1) * storedBytes);
    journal.write(rewrittenBytes);
    trail?.removed(sequence, main, sub, record, version === 0);
    const copies = version === 0 ? 0 : this.moments.keep(key, sequence, main, entry.mainOf(1));
    const bytes = Math.max(rewrittenBytes, record.length) + copies * (keptRowBytes + entry.bytesOf(0));
    rows.remove(sequence, checksum);
    this.store.unindexOldest(key, sequence);
    this.writers.removed(main);
    return bytes;
  }
}
