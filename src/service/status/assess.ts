/** Derives the conditions and the verdict from what the members have reported. */
import { isLoopbackUrl } from "../../base/net/loopback";
import type { Visibility } from "./activity/visibility";
import type { ClusterView, ViewFacts } from "./cluster-view";
import { authDifferences, measuredConditions } from "./conditions/measured";
import { reportedConditions } from "./conditions/reported";
import type { MemberView } from "./member-state";
import { quotaReasons } from "./quota-findings";
import { type Examination, reportedFacts } from "./report";
import { judge } from "./verdict";
import type { JudgedMember } from "./verdict-types";

interface Circumstances {
  readonly nowMs: number;
  readonly examination: Examination;
  readonly sight: Visibility;
  readonly isAuthEnabled: boolean;
  readonly isMigrationTarget: boolean;
}

function judgedMemberOf({ status, ...member }: MemberView): JudgedMember {
  const isLocal = status?.posture.loopbackOnly === true && member.peerUrls.every(isLoopbackUrl);
  return { ...status, ...member, isLocal };
}

export function assess(
  facts: ViewFacts,
  { nowMs, examination, sight, isAuthEnabled, isMigrationTarget }: Circumstances,
): ClusterView {
  const machines = new Map([
    ...facts.members.flatMap(({ id, status }) => (status?.machine ? [[id, status.machine] as const] : [])),
    ...(examination.machines ?? []),
  ]);
  const members = facts.members.map(judgedMemberOf);
  const conditions = [
    ...measuredConditions(reportedFacts(facts, nowMs, { ...examination, machines })),
    ...(isAuthEnabled ? [authDifferences(members, nowMs)] : []),
    ...reportedConditions(facts.members, nowMs, sight.seesAll),
  ];
  const verdict = judge({ ...facts, members, conditions, isMigrationTarget }, sight);
  const reasons = [...verdict.reasons, ...quotaReasons(facts.quotas ?? [])];
  return { ...facts, conditions, verdict: { ...verdict, reasons } };
}
