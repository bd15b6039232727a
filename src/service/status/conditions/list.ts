/** The cluster's list of conditions, and what the verdict, doctor, the console and the metrics make of an entry. */
import type { Condition } from "../../../base/domain/condition";
import { named } from "../verdict-types";

/** A condition as REST returns it. */
export interface ClusterCondition extends Pick<Condition, "name" | "state" | "text" | "remedy"> {
  /** The id of the member that it concerns. Absent if it concerns the whole cluster. */
  readonly member?: string;
  readonly memberName?: string;
  readonly verifiedAt?: string;
  readonly overdue?: boolean;
  readonly advisory?: boolean;
}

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

export function outcomeOf({ state, overdue, advisory }: ClusterCondition): Outcome {
  if (state !== "failed" && overdue !== true) return state;
  return advisory === true ? "warning" : state === "failed" ? "failed" : "overdue";
}

/** Whether the condition keeps the cluster from being healthy. */
export function isUnhealthy(condition: ClusterCondition): boolean {
  return ["failed", "overdue"].includes(outcomeOf(condition));
}

/** `atMs` is when the member reported the condition, by the local clock. */
export function listed(
  { name, state, text, remedy, ageMs, isOverdue, isAdvisory, forRoot }: Condition,
  member: { readonly id: string; readonly name: string },
  atMs: number,
  isRoot: boolean,
): ClusterCondition {
  return {
    name,
    member: member.id,
    memberName: member.name || member.id,
    state,
    text,
    ...(remedy !== undefined && { remedy }),
    ...(isRoot && forRoot),
    ...(Number.isFinite(ageMs) && { verifiedAt: new Date(atMs - ageMs!).toISOString() }),
    ...(isOverdue === true && { overdue: true }),
    ...(isAdvisory === true && { advisory: true }),
  };
}

/** Groups the conditions that several members report alike. The worst come first. */
export function grouped(conditions: readonly ClusterCondition[]): ClusterCondition[][] {
  const rank = (condition: ClusterCondition): number => outcomes.indexOf(outcomeOf(condition));
  const sorted = conditions.toSorted((a, b) => rank(a) - rank(b));
  return [...Map.groupBy(sorted, (one) => [one.name, rank(one), one.text, one.remedy].join("\n")).values()];
}

/** The text of a group, preceded by its members. */
export function sentenceOf(group: readonly ClusterCondition[]): string {
  const who = named(group.map(({ member = "", memberName = "" }) => ({ id: member, name: memberName })));
  return who === "" ? group[0]!.text : `${who}: ${group[0]!.text}`;
}
