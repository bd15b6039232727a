/**
 * Checks whether a file would undo a later version. The file is outdated if any check matches. A deliberate revert also
 * matches, so `versions.ts` uses the result only if no member has the version in effect.
 *
 * The caller stops at the first match, because the later checks are expensive. Without a baseline, it runs only check 1.
 */
import { recipientsChecksum } from "../../../state/backup-records";
import type { BaselineEntry } from "../../../state/setup";
import type { Setup } from "../setup";
import { type Baseline, valuesOf } from "./baseline";
import { matchOf, type Rule } from "./grant-kinds";

/**
 * Check 1: the file lists the backup recipients of an earlier version. `checksums` identifies the recipient lists of the
 * recorded versions, newest first.
 */
export function listsEarlierRecipients(recipients: readonly string[], checksums: readonly number[]): boolean {
  return checksums.indexOf(recipientsChecksum(...recipients)) > 0;
}

/** Check 2: even after the merge, the file would disable authentication. */
export function disablesAuthentication(merged: Setup, isEnabled: boolean): boolean {
  return merged.authentication === false && isEnabled;
}

/** Returns the values that only earlier versions of the file have listed, and that `keelson apply` has not set since. */
export function droppedValues(entry: BaselineEntry | undefined): Set<string> {
  return new Set(entry?.former).difference(new Set(entry?.applied));
}

/** Check 3: the file lists a grant or a setting that a later version has dropped. */
export function listsDroppedValue(listed: Baseline, baseline: Baseline): boolean {
  return listed
    .values()
    .some((entry) => !valuesOf(entry).isDisjointFrom(droppedValues(baseline.get(entry.id))));
}

/** Which of a user's hashes in the baseline the listed password matches. */
export interface PasswordMatches {
  readonly matchesDropped: boolean;
  readonly matchesKnown: boolean;
}

/**
 * Check 4: the file lists a password that a later version has dropped. A password that was dropped and then set again also
 * matches a known hash, and is not outdated.
 */
export function isDroppedPassword({ matchesDropped, matchesKnown }: PasswordMatches): boolean {
  return matchesDropped && !matchesKnown;
}

export interface Demotion {
  readonly rule: Rule;
  /** The rules that are below `rule` in the cluster, but would take precedence over it. */
  readonly overtaking: readonly Rule[];
}

/**
 * Check 5: even after the merge, the file would lift a restriction (`precedence.ts`). Yields each rule that the file removes
 * or moves down, with the lower rules that would then take precedence. The caller tests each pair with `restrictedBy`.
 */
export function* demotedRules(inCluster: readonly Rule[], merged: readonly Rule[]): Generator<Demotion> {
  const positions = new Map(merged.map((rule, position) => [matchOf(rule), position]));
  const positionOf = (rule: Rule): number => positions.get(matchOf(rule)) ?? Infinity;
  for (const [at, rule] of inCluster.entries()) {
    const overtaking = inCluster.slice(at + 1).filter((lower) => positionOf(lower) < positionOf(rule));
    if (overtaking.length > 0) yield { rule, overtaking };
  }
}
