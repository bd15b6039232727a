/**
 * Decides from the members' reports whether one of them can be stopped. The rules, in order:
 *
 * 1. A fenced member does not vote, so it can always be stopped.
 * 2. A member must not be stopped if it could not restart with the data that it still has.
 * 3. The other voters must be a quorum by the quorum guard's evidence. A NOSPACE alarm is no obstacle, because
 *    such a member votes and syncs, and a restart may be the remedy.
 * 4. A faulty voter cannot take the place of an intact one, as in `MemberRemove`.
 */
import { majorityOf } from "../../base/domain/majority";
import { plural } from "../../base/text/format";
import {
  type Evidence,
  type Mark,
  obstacleOf,
  spaceObstacleOf,
  type Witness,
} from "../../member/membership/quorum-guard";
import { outcomeOf } from "./conditions/list";
import { receivedConditions } from "./conditions/reported";
import { hasDisputedData } from "./member-state";
import type { MemberStatus } from "./member-status";
import { type QuorumView, quorumView } from "./overview";

export const stopAnswers = ["safe", "unsafe", "unknown"] as const;

export interface StopVerdict {
  readonly answer: (typeof stopAnswers)[number];
  /** One line that contains the answer and its reasons. */
  readonly message: string;
  /** The quorum while the member is stopped. Only the voters that count are reachable in it. Absent without a leader. */
  readonly after?: QuorumView;
}

export type VoterReport = Evidence & Pick<MemberStatus, "alarms" | "conditions" | "isUnconfirmed">;

export type ReportingVoter = Witness<VoterReport>;

/** What speaks against relying on a voter. */
interface Finding {
  /**
   * - "absent": the quorum guard does not count it.
   * - "faulty": it votes, but its data is bad or it would not start again.
   * - "unconfirmed": it votes, but has not shown that it is not faulty.
   */
  readonly kind: "absent" | "faulty" | "unconfirmed";
  readonly text: string;
}

/** Why the member would not start again with its data. */
function restartProblemOf(report: VoterReport): string | undefined {
  const failure = receivedConditions(report).find(
    (one) => ["restart-files", "log-scrub"].includes(one.name) && outcomeOf(one) === "failed",
  );
  return failure && `could not restart (${failure.text.replace(/\.$/, "")})`;
}

function faultOf(id: string, report: VoterReport): string | undefined {
  const restartProblem = restartProblemOf(report);
  if (restartProblem !== undefined) return restartProblem;
  if (report.isDamaged === true) return "has a damaged database";
  if (report.alarms.some(({ type, member }) => type === "corrupt" && member === id))
    return "has an active CORRUPT alarm";
  return hasDisputedData(report) ? "has data that differs from other members" : undefined;
}

function isUnconfirmed(report: VoterReport): boolean {
  const isOverdue = receivedConditions(report).some(
    ({ name, overdue }) => name === "restart-files" && overdue,
  );
  return report.isUnconfirmed === true || isOverdue;
}

/** `obstacle` is the quorum guard's. A fault is usually its cause, and the better explanation. */
function findingOf({ id, report }: ReportingVoter, obstacle: string | undefined): Finding | undefined {
  if (report === undefined || report.isFenced === true) return { kind: "absent", text: obstacle! };
  const fault = faultOf(id, report);
  if (obstacle !== undefined) return { kind: "absent", text: fault ?? obstacle };
  if (fault !== undefined) return { kind: "faulty", text: fault };
  if (isUnconfirmed(report)) return { kind: "unconfirmed", text: "has not confirmed that it could restart" };
  return undefined;
}

function verdictOf(answer: StopVerdict["answer"], name: string, reason: string): StopVerdict {
  const lead = {
    safe: "Safe to stop",
    unsafe: "Not safe to stop",
    unknown: "Cannot determine whether it is safe to stop",
  }[answer];
  return { answer, message: `${lead} ${name}: ${reason}.` };
}

export function unknownVerdict(name: string, reason: string): StopVerdict {
  return verdictOf("unknown", name, reason);
}

/** Applies rules 1 and 2, which need no evidence of a quorum. */
export function judgeWithoutQuorum({ name, report }: ReportingVoter): StopVerdict {
  if (report?.isFenced === true) return verdictOf("safe", name, `${name} is fenced, and does not vote`);
  // A member with deleted files stores no entry, so the others must judge. Without a leader, it may hold the last copy.
  const isLeftToOthers = report?.hasLostData === true && report.leader !== undefined;
  const problem = report === undefined || isLeftToOthers ? undefined : restartProblemOf(report);
  if (problem !== undefined) return verdictOf("unsafe", name, `${name} ${problem}`);
  return unknownVerdict(name, "the responding member cannot reach a quorum");
}

/** `stopped` may be a learner. */
export function judgeStop(
  stopped: ReportingVoter,
  voters: readonly ReportingVoter[],
  mark: Mark,
): StopVerdict {
  const { name, report } = stopped;
  const quorum = majorityOf(voters.length);
  const others = voters.filter(({ id }) => id !== stopped.id);
  const judged = others.map((voter) => ({
    ...voter,
    finding: findingOf(
      voter,
      obstacleOf(voter, others, mark, quorum) ?? spaceObstacleOf(voter, voters, mark),
    ),
  }));

  const own = findingOf(stopped, obstacleOf(stopped, [], mark));
  const ownKind = own?.kind;
  const isIntactVoter = others.length < voters.length && ownKind !== "absent" && ownKind !== "faulty";
  const countedKinds = isIntactVoter ? [] : ["faulty", "unconfirmed"];
  const counted = judged.filter(({ finding }) => !finding || countedKinds.includes(finding.kind));
  const inDoubt = judged.filter((voter) => voter.finding?.kind === "unconfirmed" && !counted.includes(voter));
  const hasDataToLose = report !== undefined && report.isFenced !== true && report.hasLostData !== true;
  const restartProblem = hasDataToLose ? restartProblemOf(report) : undefined;
  const ownProblem = restartProblem ?? (own?.kind === "unconfirmed" ? own.text : undefined);

  const answerOf = (): StopVerdict["answer"] => {
    if (report?.isFenced === true) return "safe";
    if (restartProblem !== undefined || counted.length + inDoubt.length < quorum) return "unsafe";
    return counted.length < quorum || ownKind === "unconfirmed" ? "unknown" : "safe";
  };
  const state = counted.some(({ finding }) => finding !== undefined) ? "in sync" : "healthy";
  const reasons = [
    ...(ownProblem === undefined ? [] : [`${name} ${ownProblem}`]),
    ...judged.flatMap((voter) => (voter.finding ? `${voter.name} ${voter.finding.text}` : [])),
    `${counted.length} of ${plural(voters.length, "voting member")} would remain ${state} (quorum is ${quorum})`,
  ];
  const idsOf = (some: readonly ReportingVoter[]) => some.map(({ id }) => id);
  return {
    ...verdictOf(answerOf(), name, reasons.join("; ")),
    after: quorumView(idsOf(voters), idsOf(counted)),
  };
}
