/**
 * Reads stored history for a group of watchers (W31). A scan reads every row of some revisions. A search finds the
 * group's own rows in the key index, but must pass all keys of the range to do so. The reader uses the cheaper one.
 */
import { assert } from "../base/assert";
import type { Revision } from "../base/ids";
import type { RevisionChanges } from "../state/mvcc/changes";
import type { History } from "../state/mvcc/history";
import {
  firstSearchRowsMax,
  searchedRowExtraCost,
  searchRowsMax,
  searchShare,
  type WorkBudget,
} from "./bounds";
import type { ScanWindow } from "./collect";
import { wantsKey, wantsType } from "./interest";
import { RevisionEvents } from "./revision-events";
import type { Group } from "./stream";

export type ReadLimits = Pick<WorkBudget, "revisionsMax" | "bytesMax">;

const sampledChangesMax = 100;

export class HistoryReader {
  readonly #history: History;
  /**
   * The time, in scanned rows, that a group's next search may take: what its last search saved or lost, plus a share
   * of what its scans have wasted since. So a group neither keeps scanning for few events, nor keeps searching in vain.
   */
  readonly #credits = new WeakMap<Group, number>();

  constructor(history: History) {
    this.#history = history;
  }

  /**
   * Reads a window that starts at `from`, and yields between steps. A search ends at `to` at the latest, and a scan at
   * `scanTo`. Throws the `compacted` refusal like {@link History.changes}.
   */
  *read(
    group: Group,
    from: Revision,
    to: Revision,
    scanTo: Revision,
    { revisionsMax, bytesMax }: ReadLimits,
  ): Generator<void, ScanWindow> {
    const { start: low, end: high = `${low}\0`, noPut, noDelete } = group.interest;
    const query = { low, high, noPut, noDelete, from, to, rowsMax: revisionsMax, bytesMax };
    const isFirst = !this.#credits.has(group);
    let credit = this.#credits.get(group) ?? firstSearchRowsMax;
    if (credit > 0 && this.#history.searchCostRows(query) <= Math.min(credit, searchRowsMax)) {
      const { revisions, next, savedRows } = yield* this.#history.search(query);
      credit = charged(savedRows, searchedRowExtraCost * countChanges(revisions));
      this.#credits.set(group, credit);
      if (next > from) return { from, entries: this.#eventsOf(revisions), next, onlyFor: group };
      // Revision `from` has too many matching changes for an index search, so fall back to a scan.
      yield;
    }
    let read = this.#history.changes(from, scanTo, revisionsMax, bytesMax);
    while (read.partial !== undefined) {
      yield;
      read = this.#history.changes(from, scanTo, revisionsMax, bytesMax, read.partial);
    }
    assert(read.next > from, `reading the history made no progress at revision ${from}`);
    // The first scan stands for all those that the watcher would still need.
    const scans = isFirst ? Math.max(1, (to - from) / (read.next - from)) : 1;
    this.#credits.set(group, charged(credit, -searchShare * scans * wastedRows(read.revisions, group)));
    return { from, entries: this.#eventsOf(read.revisions), next: Math.min(read.next, to + 1) };
  }

  #eventsOf(revisions: readonly RevisionChanges[]): RevisionEvents[] {
    return revisions.map((source) => new RevisionEvents(source, this.#history));
  }
}

/** Subtracts `rows` without adding to a debt, so that a busy period does not delay the searches after it. */
function charged(credit: number, rows: number): number {
  return Math.max(Math.min(0, credit), credit - rows);
}

function countChanges(revisions: readonly RevisionChanges[]): number {
  return revisions.reduce((sum, { changes }) => sum + changes.length, 0);
}

/** Estimates from a sample of the changes what a search would have saved. */
function wastedRows(revisions: readonly RevisionChanges[], { interest }: Group): number {
  const stride = 1 + Math.floor(countChanges(revisions) / sampledChangesMax);
  let wasted = 0;
  let at = 0;
  for (const { changes } of revisions) {
    for (; at < changes.length; at += stride) {
      const isWanted = wantsKey(interest, changes[at]!.key) && wantsType(interest, changes[at]!);
      wasted += stride * (isWanted ? -searchedRowExtraCost : 1);
    }
    at -= changes.length;
  }
  return wasted;
}
