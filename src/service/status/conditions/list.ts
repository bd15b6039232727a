/** The cluster's list of conditions, and what the verdict, doctor, the console and the metrics make of an entry. */
import type { Condition } from "../../../base/domain/condition";
import type { ConditionName } from "../../../base/domain/condition-table";
import { plural } from "../../../base/text/format";
import { named } from "../verdict-types";

/** From worst to best. */
export const outcomeLabels = {
  failed: "Failed",
  overdue: "Overdue",
  warning: "Warning",
  "not-checked": "Not checked",
  verified: "Verified",
} as const;
export type Outcome = keyof typeof outcomeLabels;
export const outcomes = Object.keys(outcomeLabels) as Outcome[];

export function outcomeOf({ state, overdue, advisory }: Condition): Outcome {
  if (state !== "failed" && overdue !== true) return state;
  return advisory === true ? "warning" : state === "failed" ? "failed" : "overdue";
}

/** Whether the condition keeps the cluster from being healthy. */
export function isUnhealthy(condition: Condition): boolean {
  return ["failed", "overdue"].includes(outcomeOf(condition));
}

/** Whether the condition has failed, is overdue, or is a warning. */
export function isProblem({ state, overdue }: Condition): boolean {
  return state === "failed" || overdue === true;
}

/** Returns the conditions that are not verified, or else the first one, or else `otherwise`. */
export function problemsOr(conditions: readonly Condition[], otherwise: Condition): Condition[] {
  const problems = conditions.filter(({ state }) => state !== "verified");
  return problems.length > 0 ? problems : [conditions[0] ?? otherwise];
}

/** The finding that members which seem to be down or missing are running in another cluster. */
export function foreignPeersIn(conditions: readonly Condition[]): Condition | undefined {
  return conditions.find(({ name, state }) => name === "peers" && state === "failed");
}

/** Backups also fail as a result of other problems, such as a full disk or a standby that is behind. */
const backupConditions: ReadonlySet<string> = new Set<ConditionName>([
  "backup",
  "backup-flags",
  "backup-verification",
  "trial-restore",
  "recovery-space",
]);

/** Orders conditions that have the same outcome. The first one becomes the verdict's headline. */
function urgencyOf({ name, critical }: Condition): number {
  if (critical === true) return 2;
  return backupConditions.has(name) ? 0 : 1;
}

/** Groups the conditions that several members report alike. The worst come first. */
export function grouped(conditions: readonly Condition[]): Condition[][] {
  const rank = (condition: Condition): number => outcomes.indexOf(outcomeOf(condition));
  const sorted = conditions.toSorted((a, b) => rank(a) - rank(b) || urgencyOf(b) - urgencyOf(a));
  return [...Map.groupBy(sorted, (one) => [one.name, rank(one), one.text, one.remedy].join("\n")).values()];
}

/** The text of a group, preceded by its members. */
export function sentenceOf(group: readonly Condition[]): string {
  const who = named(
    group
      .filter(({ member }) => member !== undefined)
      .map(({ member = "", memberName = "" }) => ({ id: member, name: memberName })),
  );
  return who === "" ? group[0]!.text : `${who}: ${group[0]!.text}`;
}

/** Every problem, and for a name without problems its weakest evidence. The order of the names is kept. */
export function shownGroups(conditions: readonly Condition[]): Condition[][] {
  return [...Map.groupBy(conditions, ({ name }) => name).values()].flatMap((all) =>
    grouped(all).filter(([first], at) => at === 0 || isProblem(first!)),
  );
}

/** The worst outcome of each name. */
export function worstOutcomes(conditions: readonly Condition[]): { name: string; outcome: Outcome }[] {
  return Array.from(
    Map.groupBy(conditions, ({ name }) => name),
    ([name, all]) => ({
      name,
      outcome: outcomes.find((outcome) => all.some((one) => outcomeOf(one) === outcome))!,
    }),
  );
}

/** Such as "1 failed (scrub), 2 not checked, 12 verified". */
export function conditionCounts(conditions: readonly Condition[]): string {
  const byOutcome = Map.groupBy(worstOutcomes(conditions), ({ outcome }) => outcome);
  const counts = outcomes.flatMap((outcome) => {
    const names = byOutcome.get(outcome)?.map(({ name }) => name);
    if (names === undefined) return [];
    const count =
      outcome === "warning" ? plural(names.length, outcome) : `${names.length} ${outcome.replace("-", " ")}`;
    return outcome === "verified" || outcome === "not-checked" ? count : `${count} (${names.join(", ")})`;
  });
  return counts.join(", ");
}

/** What the verdict says about these conditions, the worst first. */
export function reasonsOf(conditions: readonly Condition[]): string[] {
  return grouped(conditions).flatMap((group) => {
    const { summary, remedy } = group[0]!;
    return summary ?? [sentenceOf(group), ...(remedy === undefined ? [] : [remedy])];
  });
}
