/** Finds the oldest changes of a key range in the key index, so that a watcher reads only the rows that it needs. */
import type { Revision } from "../../base/ids";
import type { KeyEntry } from "./key-entry";
import type { KeyIndex } from "./key-index";

/** The puts, the deletes or both of the keys in [low, high), in the revisions [from, to]. */
export interface ChangeQuery {
  readonly low: string;
  readonly high: string;
  readonly noPut: boolean;
  readonly noDelete: boolean;
  readonly from: Revision;
  readonly to: Revision;
  /** No further revision is added to a result that has this many rows or bytes. They also limit each step. */
  readonly rowsMax: number;
  readonly bytesMax: number;
}

export interface FoundVersion {
  readonly main: Revision;
  readonly sequence: number;
  readonly bytes: number;
}

/** A result ends before a revision that would take it above these limits, even if that leaves it empty. */
const resultRowsMax = 4_096;
const resultBytesMax = 4 * 1024 ** 2;
/** Reading one row of a scan takes about as long as passing this many unchanged keys, or visiting this many versions. */
const keysPerRow = 128;
const visitsPerRow = 8;

/** Estimates the cost of a search, as the number of rows that a scan could read in the same time. */
export function searchCostRows(index: KeyIndex, { low, high, from }: ChangeQuery): number {
  const { passed, visited } = index.estimateChanged(low, high, from - 1);
  return passed / keysPerRow + visited / visitsPerRow;
}

export class VersionSearch {
  /** Once the search is complete: all matching versions below revision `next`, in the order of their rows. */
  readonly found: FoundVersion[] = [];
  next: Revision;
  readonly #query: ChangeQuery;
  #nextKey: string;
  #visits = 0;
  /** When `found` has this length, it is cut to the query's limits. So memory does not grow with the history. */
  #cutAtLength: number;

  constructor(query: ChangeQuery) {
    this.#query = query;
    this.#nextKey = query.low;
    this.#cutAtLength = query.rowsMax + 1;
    this.next = query.to + 1;
  }

  /**
   * Searches for less time than a scan of `rowsMax` rows takes. Returns true if the search is complete. Between steps,
   * the index may gain versions above the query's revisions, and lose versions below them.
   */
  step(index: KeyIndex): boolean {
    const { high, from, rowsMax } = this.#query;
    const visitsMax = this.#visits + rowsMax * visitsPerRow;
    const nextKey = index.visitChanged(this.#nextKey, high, from - 1, rowsMax * keysPerRow, (entry) => {
      this.#addVersions(entry);
      return this.#visits < visitsMax;
    });
    if (nextKey !== undefined && this.next > from) {
      this.#nextKey = nextKey;
      return false;
    }
    this.#cut();
    return true;
  }

  /** Estimates how many more rows a scan of the same revisions would have read, less the cost of the search. */
  get savedRows(): number {
    const { found } = this;
    const rowSpan = found.length === 0 ? 0 : found.at(-1)!.sequence - found[0]!.sequence + 1;
    return Math.max(this.next - this.#query.from, rowSpan) - found.length - this.#visits / visitsPerRow;
  }

  #addVersions(entry: KeyEntry): void {
    const { from, noPut, noDelete } = this.#query;
    const { retained } = entry;
    this.#visits++;
    for (let version = entry.retainedUpTo(from - 1); version < retained; version++) {
      const main = entry.mainOf(version);
      if (main >= this.next) return;
      const sequence = entry.sequenceOf(version);
      this.#visits++;
      if (sequence > 0 ? noPut : noDelete) continue;
      this.found.push({ main, sequence: Math.abs(sequence), bytes: entry.bytesOf(version) });
      if (this.found.length >= this.#cutAtLength) this.#cut();
    }
  }

  /** Sorts the versions, and keeps the oldest whole revisions that are within the limits. */
  #cut(): void {
    const { found } = this;
    const { rowsMax, bytesMax } = this.#query;
    found.sort((a, b) => a.sequence - b.sequence);
    let revisionAt = 0;
    for (let at = 0, bytes = 0; at < found.length; at++) {
      if (found[at]!.main !== found[revisionAt]!.main) revisionAt = at;
      const isFull = at === revisionAt && (at >= rowsMax || bytes >= bytesMax);
      bytes += found[at]!.bytes;
      if (isFull || at >= resultRowsMax || bytes > resultBytesMax) {
        this.next = found[revisionAt]!.main;
        found.length = revisionAt;
      }
    }
    this.#cutAtLength = 2 * found.length + rowsMax;
  }
}
