/** A set of key ranges that stays fast when additions and lookups are interleaved. */

/** Sorted, disjoint ranges [lows[i], highs[i]). */
interface Run {
  readonly lows: string[];
  readonly highs: string[];
}

/**
 * Stored like an LSM tree, as sorted runs with the longest first. A new range becomes a run, and runs of similar length
 * are merged. Adding takes amortized O(log n) and a lookup O(log² n), in any order of calls.
 */
export class KeyRanges {
  readonly #runs: Run[] = [];

  /** Adds [low, high). An empty range adds nothing. */
  add(low: string, high: string): void {
    if (low < high) this.#addRun({ lows: [low], highs: [high] });
  }

  addAll(other: KeyRanges): void {
    for (const run of other.#runs) this.#addRun(run);
  }

  holds(key: string): boolean {
    return this.#runs.some((run) => runHolds(run, key));
  }

  #addRun(added: Run): void {
    let run = added;
    for (;;) {
      const last = this.#runs.at(-1);
      if (last === undefined || last.lows.length > run.lows.length) break;
      this.#runs.pop();
      run = merged(last, run);
    }
    this.#runs.push(run);
  }
}

function runHolds({ lows, highs }: Run, key: string): boolean {
  let from = 0;
  let to = lows.length;
  while (from < to) {
    const middle = (from + to) >> 1;
    if (lows[middle]! <= key) from = middle + 1;
    else to = middle;
  }
  return from > 0 && key < highs[from - 1]!;
}

/** Merges two runs into one. Ranges that touch or overlap are joined. */
function merged(a: Run, b: Run): Run {
  const lows: string[] = [];
  const highs: string[] = [];
  for (let atA = 0, atB = 0; atA < a.lows.length || atB < b.lows.length;) {
    const takeA = atB === b.lows.length || (atA < a.lows.length && a.lows[atA]! <= b.lows[atB]!);
    const low = takeA ? a.lows[atA]! : b.lows[atB]!;
    const high = takeA ? a.highs[atA++]! : b.highs[atB++]!;
    const end = highs.at(-1);
    if (end === undefined || low > end) {
      lows.push(low);
      highs.push(high);
    } else if (high > end) {
      highs[highs.length - 1] = high;
    }
  }
  return { lows, highs };
}
