/** An incremental merge sort that never blocks for long: `add` sorts one small batch, and `take` merges the batches. */

export interface Candidate {
  readonly sequence: number;
  /** The candidate's index in key order. It breaks ties between equal ranks. */
  readonly position: number;
  /** The value to sort by. All candidates of one sort must use the same type. */
  readonly rank: number | string | Uint8Array;
}

interface Run {
  readonly candidates: readonly Candidate[];
  at: number;
}

export class SortedRuns {
  /** The sorted batches ("runs") as a binary heap. The run whose next candidate sorts first is on top. */
  readonly #heap: Run[] = [];
  #position = 0;

  constructor(readonly descending: boolean) {}

  /** Returns the `position` for the next candidate: 0, 1, 2 and so on. */
  nextPosition(): number {
    return this.#position++;
  }

  /** Adds unsorted candidates. Takes ownership of the array and sorts it in place. */
  add(candidates: Candidate[]): void {
    if (candidates.length === 0) return;
    candidates.sort((a, b) => this.#compare(a, b));
    this.#heap.push({ candidates, at: 0 });
    this.#up(this.#heap.length - 1);
  }

  /** Adds only the candidate that sorts first. That is much cheaper than `add` if only one will be taken. */
  addFirst(candidates: readonly Candidate[]): void {
    if (candidates.length > 0) this.add([candidates.reduce((a, b) => (this.#compare(a, b) < 0 ? a : b))]);
  }

  /** Removes up to `max` candidates in sort order, and returns their `sequence` numbers. */
  take(max: number): number[] {
    const sequences: number[] = [];
    while (sequences.length < max && this.#heap.length > 0) {
      const run = this.#heap[0]!;
      sequences.push(run.candidates[run.at++]!.sequence);
      if (run.at === run.candidates.length) {
        const last = this.#heap.pop()!;
        if (this.#heap.length === 0) break;
        if (last !== run) this.#heap[0] = last;
      }
      this.#down();
    }
    return sequences;
  }

  #compare(a: Candidate, b: Candidate): number {
    const order = orderOf(a.rank, b.rank);
    if (order === 0) return a.position - b.position;
    return this.descending ? -order : order;
  }

  #before(a: number, b: number): boolean {
    const runA = this.#heap[a]!;
    const runB = this.#heap[b]!;
    return this.#compare(runA.candidates[runA.at]!, runB.candidates[runB.at]!) < 0;
  }

  #swap(a: number, b: number): void {
    const run = this.#heap[a]!;
    this.#heap[a] = this.#heap[b]!;
    this.#heap[b] = run;
  }

  #up(from: number): void {
    for (let at = from; at > 0;) {
      const parent = (at - 1) >> 1;
      if (!this.#before(at, parent)) return;
      this.#swap(at, parent);
      at = parent;
    }
  }

  #down(): void {
    for (let at = 0; ;) {
      const left = at * 2 + 1;
      const right = left + 1;
      let least = at;
      if (left < this.#heap.length && this.#before(left, least)) least = left;
      if (right < this.#heap.length && this.#before(right, least)) least = right;
      if (least === at) return;
      this.#swap(at, least);
      at = least;
    }
  }
}

function orderOf<Rank extends Candidate["rank"]>(a: Rank, b: Candidate["rank"]): number {
  if (typeof a === "number") return a - (b as number);
  if (typeof a === "string") return a < (b as string) ? -1 : a > (b as string) ? 1 : 0;
  return Buffer.compare(a, b as Uint8Array);
}
