/**
 * Decides the order of an issuer's rules, after `grants.ts` has merged them in the order of the file.
 *
 * The first rule that matches a token decides. So an operator can remove access without removing a rule, by adding or moving
 * a narrower rule above a wider one. Such a restriction survives an edit of the file, even if the file does not list the
 * narrower rule. Any other change of the order is undone.
 *
 * The caller takes the cluster's rules from top to bottom. For each, it calls `overtakenBy` and then `keepRestriction`.
 * The steps are separate, so that it can yield to the event loop before the expensive one. It skips an issuer that the
 * baseline does not know.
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

/** Returns the rules that `upper` was put above outside the file. Returns none if the edit decides on `upper`. */
export function overtakenBy(upper: ClusterRule, below: readonly ClusterRule[]): ClusterRule[] {
  if (isDecidedByEdit(upper)) return [];
  return below.filter((lower) => !wasListedAbove(upper, lower));
}

/** An edit that adds, changes or drops the rule for some tokens is deliberate, so it also decides the rule's position. */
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
  /** The first rule that would otherwise have given the access back. */
  readonly restricted: Rule;
}

/**
 * If `rules` would give an overtaken rule with wider access precedence over `upper` again, puts `upper` above all rules
 * that it has overtaken. Returns undefined if `rules` can stay as they are.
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
