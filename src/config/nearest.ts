/** Finds the name that a user probably meant after a typing mistake. */

/**
 * The number of insertions, deletions, replacements and swaps of neighbours that turn `a` into `b` (optimal
 * string alignment distance).
 */
export function editDistance(a: string, b: string): number {
  let beforePrevious: number[] = [];
  let previous = Array.from({ length: b.length + 1 }, (_, column) => column);
  for (let row = 1; row <= a.length; row++) {
    const current = [row];
    for (let column = 1; column <= b.length; column++) {
      const same = a[row - 1] === b[column - 1];
      let distance = Math.min(
        previous[column]! + 1,
        current[column - 1]! + 1,
        previous[column - 1]! + (same ? 0 : 1),
      );
      if (row > 1 && column > 1 && a[row - 1] === b[column - 2] && a[row - 2] === b[column - 1]) {
        distance = Math.min(distance, beforePrevious[column - 2]! + 1);
      }
      current.push(distance);
    }
    beforePrevious = previous;
    previous = current;
  }
  return previous[b.length]!;
}

/** The words of commands, flags and roles that delete or overwrite data, or remove a protection. */
const destructiveWords: ReadonlySet<string> = new Set(
  [
    "del delete rm remove revoke prune cancel compact compaction",
    "put set mv rename replace import overwrite restore now",
    "disable disarm off release force unsafe yes root",
  ].flatMap((line) => line.split(" ")),
);

/** Whether `typed` is `word`, or can only be a slip of the fingers. */
function isSlipOf(typed: string, word: string): boolean {
  // "deleted" asks about deletions.
  if (editDistance(typed, word) > 1 || typed === `${word}d`) return false;
  // Another letter turns a short word into a different one: "def", "new".
  return word.length > 4 || new Set(typed).symmetricDifference(new Set(word)).size === 0;
}

/** People run a suggestion without reading it, and similar words can be opposites: "undelete", "on", "no-force". */
function isSafeToSuggest(candidate: string, typed: string): boolean {
  const [words, typedWords] = [candidate.split(/[-_]/), typed.split("-")];
  const isNegated = typedWords.includes("no") && !words.includes("no");
  return words
    .filter((word) => destructiveWords.has(word))
    .every((word) => !isNegated && typedWords.some((one) => isSlipOf(one, word)));
}

/**
 * The candidate most similar to `wanted`. Undefined when none is similar enough to be a typing mistake. A destructive
 * candidate is returned only if `wanted` has its destructive word too.
 */
export function nearestName(wanted: string, candidates: Iterable<string>): string | undefined {
  const normal = wanted.toLowerCase().replaceAll("_", "-");
  let best: string | undefined;
  let bestDistance = Math.max(2, Math.floor(normal.length / 3)) + 1;
  for (const candidate of candidates) {
    if (Math.abs(candidate.length - normal.length) >= bestDistance) continue;
    const distance = editDistance(normal, candidate.toLowerCase());
    if (distance < bestDistance && isSafeToSuggest(candidate.toLowerCase(), normal)) {
      best = candidate;
      bestDistance = distance;
    }
  }
  return best;
}
