/** The conditions that members report about themselves. */
import { type Condition, warning } from "../../../base/domain/condition";
import { isFresh, type MemberView } from "../member-state";
import type { MemberStatus } from "../member-status";
import type { ClusterCondition } from "./list";

/** A member that does not answer contributes nothing. The verdict reports it as unreachable. */
export function reportedConditions(
  members: readonly MemberView[],
  nowMs: number,
  isRoot: boolean,
): ClusterCondition[] {
  return members
    .filter(isFresh)
    .flatMap((member) =>
      conditionsOf(member.status!).map((one) => listed(one, member, nowMs - member.ageMs!, isRoot)),
    );
}

/** Releases up to 0.4.0 report only which jobs are paused. */
function conditionsOf({ conditions, pausedJobs = [] }: MemberStatus): readonly Condition[] {
  return conditions ?? pausedJobs.map((text) => warning("jobs", `${text}.`, "Check the member's log."));
}

/** `atMs` is when the member reported the condition, by the local clock. */
function listed(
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
