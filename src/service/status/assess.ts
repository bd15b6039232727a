/** Derives the conditions and the verdict from what the members have reported. */
import type { Condition, ListedCondition } from "../../base/domain/condition";
import { isLoopbackUrl } from "../../base/net/loopback";
import type { Visibility } from "./activity/visibility";
import type { ClusterView, ViewFacts } from "./cluster-view";
import { availabilityConditions } from "./conditions/availability";
import { authDifferences, measuredConditions, unmanagedMembers } from "./conditions/measured";
import { receivedConditions } from "./conditions/reported";
import { isFresh, type MemberView } from "./member-state";
import { quotaReasons } from "./quota-findings";
import { type Examination, reportedFacts, verdictReportOf } from "./report";
import { judge } from "./verdict";
import type { JudgedMember } from "./verdict-types";

interface Circumstances {
  readonly nowMs: number;
  readonly examination: Examination;
  readonly sight: Visibility;
  readonly isAuthEnabled: boolean;
  readonly isMigrationTarget: boolean;
  /** True even on a member that was restarted without `--peers`, where `managed` is undefined. */
  readonly hasManagedRecord: boolean;
  readonly isCompactedByRestore?: boolean;
}

function judgedMemberOf({ status, ...member }: MemberView): JudgedMember {
  const isLocal = status?.posture.loopbackOnly === true && member.peerUrls.every(isLoopbackUrl);
  return { ...status, ...member, isLocal };
}

/** `atMs` is when the condition was determined, by the local clock. */
function listed({ ageMs, forRoot, ...condition }: Condition, atMs: number, isRoot = false): ListedCondition {
  return {
    ...condition,
    ...(isRoot && forRoot),
    ...(Number.isFinite(ageMs) && { verifiedAt: new Date(atMs - ageMs!).toISOString() }),
  };
}

/** A member that does not answer contributes nothing. The verdict reports it as unreachable. */
export function reportedConditions(
  members: readonly MemberView[],
  nowMs: number,
  isRoot: boolean,
): ListedCondition[] {
  return members
    .filter(isFresh)
    .flatMap(({ id, name, status, ageMs }) =>
      receivedConditions(status!).map((one) =>
        listed({ ...one, member: id, memberName: name || id }, nowMs - ageMs!, isRoot),
      ),
    );
}

export function assess(
  facts: ViewFacts,
  {
    nowMs,
    examination,
    sight,
    isAuthEnabled,
    isMigrationTarget,
    hasManagedRecord,
    isCompactedByRestore,
  }: Circumstances,
): ClusterView {
  const machines = new Map([
    ...facts.members.flatMap(({ id, status }) => (status?.machine ? [[id, status.machine] as const] : [])),
    ...(examination.machines ?? []),
  ]);
  const members = facts.members.map(judgedMemberOf);
  const report = reportedFacts(facts, nowMs, { ...examination, machines });
  const measured = [
    ...measuredConditions(report, isCompactedByRestore),
    ...(isAuthEnabled ? [authDifferences(members)] : []),
    ...(hasManagedRecord ? unmanagedMembers(members) : []),
  ];
  const conditions = [
    ...measured.map((one) => listed(one, nowMs)),
    ...reportedConditions(facts.members, nowMs, sight.seesAll),
  ];
  const judged = judge({ ...facts, members, conditions, isMigrationTarget }, sight);
  const verdict = { ...judged, reasons: [...judged.reasons, ...quotaReasons(facts.quotas ?? [])] };
  const availability = availabilityConditions({ ...report, conditions, verdict: verdictReportOf(verdict) });
  return { ...facts, verdict, conditions: [...availability.map((one) => listed(one, nowMs)), ...conditions] };
}
