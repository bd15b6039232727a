/**
 * Decides the order of an issuer's rules, after `grants.ts` has merged them in the order of the file.
 *
 * A token is mapped by the first matching rule. An operator can therefore reduce access by adding or moving a narrower rule
 * above a wider one. This is called a restriction. It survives an edit of the file, even if the file does not list the
 * narrower rule. Any other reordering outside the file is undone.
 *
 * The caller calls `overtakenBy` and then `keepRestriction` for each of the cluster's rules, from top to bottom. They are
 * separate functions so that the caller can yield to the event loop before the expensive second one. The caller skips issuers
 * that are not in the baseline.
 */
import { type Access, isStrictlyNarrower } from "./access";
import { matchOf, type Rule } from "./grant-kinds";
import type { Identified } from "./grants";

/** A rule that the cluster has. */
export interface ClusterRule {
  readonly rule: Rule;
  readonly id: string;
  /** Its position in the previous file. Undefined if it was added outside the file. */
  readonly previousPosition: number | undefined;
  /** The merged rule for the same tokens, if any: one from the file, or `rule` itself as a narrower replacement. */
  readonly merged: Rule | undefined;
}

export function describeClusterRules(
  inCluster: readonly Identified<Rule>[],
  previousIds: ReadonlySet<string>,
  merged: readonly Rule[],
): ClusterRule[] {
  const positions = new Map([...previousIds].map((id, position) => [id, position]));
  const byMatch = new Map(merged.map((rule) => [matchOf(rule), rule]));
  return inCluster.map(({ grant: rule, id }) => ({
    rule,
    id,
    previousPosition: positions.get(id),
    merged: byMatch.get(matchOf(rule)),
  }));
}

/**
 * Returns the rules that `upper` has overtaken: those that are below it because of a change outside the file. Returns an empty
 * list if the edited file adds, changes or removes `upper`.
 */
export function overtakenBy(upper: ClusterRule, below: readonly ClusterRule[]): ClusterRule[] {
  if (isDecidedByEdit(upper)) return [];
  return below.filter((lower) => !wasListedAbove(upper, lower));
}

/** Whether the edited file adds, changes or removes this rule. If so, the file also determines the rule's position. */
function isDecidedByEdit({ rule, previousPosition, merged }: ClusterRule): boolean {
  if (previousPosition === undefined) {
    const isAddedByEdit = merged !== undefined && merged !== rule;
    return isAddedByEdit;
  }
  const isDroppedByEdit = merged === undefined;
  return isDroppedByEdit || merged.user !== rule.user;
}

/** If the previous file had both rules in this order, the order came from the file, and an edit may change it. */
function wasListedAbove(upper: ClusterRule, lower: ClusterRule): boolean {
  if (upper.previousPosition === undefined || lower.previousPosition === undefined) return false;
  return upper.previousPosition <= lower.previousPosition;
}

export interface KeptRestriction {
  /** The issuer's rules, with the restriction in place. */
  readonly rules: Rule[];
  /** The first rule that would otherwise have restored the access. */
  readonly restricted: Rule;
}

/**
 * Places `upper` above all `overtaken` rules if one of them grants wider access and would take precedence in `rules`. Returns
 * undefined if no change is needed.
 */
export function keepRestriction(
  rules: readonly Rule[],
  upper: ClusterRule,
  overtaken: readonly ClusterRule[],
  accessOfUser: (name: string) => Access,
): KeptRestriction | undefined {
  const overtakenRules = new Set(overtaken.map(({ merged }) => merged));
  const preceding = upper.merged === undefined ? rules : rules.slice(0, rules.indexOf(upper.merged));
  const restricted = preceding
    .filter((rule) => overtakenRules.has(rule))
    .find(restrictedBy(upper.rule, accessOfUser));
  if (restricted === undefined) return undefined;

  const others = rules.filter((rule) => rule !== upper.merged);
  const position = others.findIndex((rule) => overtakenRules.has(rule));
  return { rules: others.toSpliced(position, 0, upper.merged ?? upper.rule), restricted };
}

/** Returns a function that tells whether `upper` takes access away from a rule below it. */
export function restrictedBy(upper: Rule, accessOfUser: (name: string) => Access): (lower: Rule) => boolean {
  const access = accessOfUser(upper.user);
  return (lower) => canMatchSameToken(upper, lower) && isStrictlyNarrower(access, accessOfUser(lower.user));
}

/** A token may have several groups, but it has only one subject and one email address. */
function canMatchSameToken(one: Rule, other: Rule): boolean {
  return one.claim !== other.claim || one.claim === "group";
}
