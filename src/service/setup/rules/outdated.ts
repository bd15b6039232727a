/**
 * The signs that a file would undo a later version. Any one of them makes the file outdated. Such a file may as well be a
 * deliberate revert, so `versions.ts` relies on them only if no member can show which version an edit started from.
 *
 * The caller stops at the first sign, because the later ones are expensive. Without a baseline, it checks only the first.
 */
import { recipientsChecksum } from "../../../state/backup-records";
import type { BaselineEntry } from "../../../state/setup";
import type { Setup } from "../setup";
import { type Baseline, valuesOf } from "./baseline";
import { matchOf, type Rule } from "./grant-kinds";

/** Sign 1: the backup recipients are those of an earlier version. `checksums` has each version's list, the latest first. */
export function listsEarlierRecipients(recipients: readonly string[], checksums: readonly number[]): boolean {
  return checksums.indexOf(recipientsChecksum(...recipients)) > 0;
}

/** Sign 2: even after the merge, the file would disable authentication. */
export function disablesAuthentication(merged: Setup, isEnabled: boolean): boolean {
  return merged.authentication === false && isEnabled;
}

/** Returns the values that only earlier versions of the file have listed, and that `keelson apply` has not set since. */
export function droppedValues(entry: BaselineEntry | undefined): Set<string> {
  return new Set(entry?.former).difference(new Set(entry?.applied));
}

/** Sign 3: the file lists a grant or a setting that a later version has dropped. */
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

/** Sign 4: the file lists a password that a later version has dropped. A password that came back has a second, known hash. */
export function isDroppedPassword({ matchesDropped, matchesKnown }: PasswordMatches): boolean {
  return matchesDropped && !matchesKnown;
}

export interface Demotion {
  readonly rule: Rule;
  /** The rules that are below `rule` in the cluster, but would take precedence over it. */
  readonly overtaking: readonly Rule[];
}

/**
 * Sign 5: even after the merge, the file would lift a restriction (`precedence.ts`). That is so if `restrictedBy` holds for
 * one of the issuer's demoted rules and a rule that overtakes it. A rule that the file drops counts as the lowest.
 */
export function* demotedRules(inCluster: readonly Rule[], merged: readonly Rule[]): Generator<Demotion> {
  const positions = new Map(merged.map((rule, position) => [matchOf(rule), position]));
  const positionOf = (rule: Rule): number => positions.get(matchOf(rule)) ?? Infinity;
  for (const [at, rule] of inCluster.entries()) {
    const overtaking = inCluster.slice(at + 1).filter((lower) => positionOf(lower) < positionOf(rule));
    if (overtaking.length > 0) yield { rule, overtaking };
  }
}
