/** Decides from the members' reports whether one of them can be stopped. */
import { plural } from "../../base/text/format";
import { diskReserveBytes } from "../../base/limits";
import { isFreezeAlarm } from "../../base/domain/migration-freeze";
import {
  type Evidence,
  lagOf,
  type Mark,
  obstacleOf,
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
  /** The quorum while the member is stopped. Only healthy voters count as reachable. Absent without a leader. */
  readonly after?: QuorumView;
}

export type VoterReport = Evidence &
  Pick<
    MemberStatus,
    "alarms" | "isDamaged" | "isDiskFull" | "diskFreeBytes" | "conditions" | "isUnconfirmed"
  >;

export type ReportingVoter = Witness<VoterReport>;

interface Obstacle {
  readonly text: string;
  readonly isUnknown?: boolean;
}

/** Whether the member would start again with its data. Releases up to 0.4.0 do not report this. */
function restartObstacleOf(report: VoterReport): Obstacle | undefined {
  const conditions = receivedConditions(report);
  const failure = conditions.find(
    (one) => ["restart-files", "log-scrub"].includes(one.name) && outcomeOf(one) === "failed",
  );
  if (failure !== undefined) return { text: `could not restart (${failure.text.replace(/\.$/, "")})` };
  if (
    report.isUnconfirmed === true ||
    conditions.some(({ name, overdue }) => name === "restart-files" && overdue)
  )
    return { text: "has not confirmed that it could restart", isUnknown: true };
  return undefined;
}

/** A planned restart can wait, so it asks more of the other voters than the guard does. */
function healthObstacleOf(
  voter: ReportingVoter,
  others: readonly ReportingVoter[],
  mark: Mark,
): Obstacle | undefined {
  const { id, report } = voter;
  const guarded = obstacleOf(voter, others, mark);
  if (report === undefined || report.isFenced === true) return { text: guarded! };
  const alarm = report.alarms.find((one) => one.member === id && !isFreezeAlarm(one));
  const restart = restartObstacleOf(report);
  if (restart !== undefined && restart.isUnknown !== true) return restart;
  if (report.isDamaged === true) return { text: "has a damaged database" };
  if (alarm !== undefined) return { text: `has an active ${alarm.type.toUpperCase()} alarm` };
  if (hasDisputedData(report)) return { text: "has data that differs from other members" };
  // Older releases report only their free space.
  const isShort =
    report.isDiskFull ??
    (report.diskFreeBytes === undefined ? undefined : report.diskFreeBytes < diskReserveBytes);
  if (isShort === true) return { text: "is low on disk space" };
  const text = guarded ?? lagOf(report.applied, mark);
  if (text !== undefined) return { text };
  return isShort === undefined ? { text: "has not reported its free disk space", isUnknown: true } : restart;
}

export function unknownVerdict(name: string, reason: string): StopVerdict {
  return { answer: "unknown", message: `Cannot determine whether it is safe to stop ${name}: ${reason}.` };
}

/**
 * Stopping is safe if all other voters are healthy and are a quorum, unless the member itself reports that it could
 * not restart. It may be a learner.
 */
export function judgeStop(
  stopped: Pick<ReportingVoter, "id" | "name"> & Partial<ReportingVoter>,
  voters: readonly ReportingVoter[],
  mark: Mark,
): StopVerdict {
  const others = voters.filter(({ id }) => id !== stopped.id);
  const judged = others.map((voter) => ({ ...voter, obstacle: healthObstacleOf(voter, others, mark) }));
  const healthy = judged.filter(({ obstacle }) => obstacle === undefined).map(({ id }) => id);
  const after = quorumView(
    voters.map(({ id }) => id),
    healthy,
  );
  const obstacles = judged.flatMap(({ name, obstacle }) =>
    obstacle ? [{ ...obstacle, text: `${name} ${obstacle.text}` }] : [],
  );
  // A member that hangs, is fenced or has lost its data is of no use to the cluster, and must remain stoppable.
  const isUseless = stopped.report?.isFenced === true || stopped.report?.hasLostData === true;
  const own = stopped.report && !isUseless ? restartObstacleOf(stopped.report) : undefined;
  if (own !== undefined && own.isUnknown !== true) obstacles.unshift({ text: `${stopped.name} ${own.text}` });
  const remaining = `${healthy.length} of ${plural(voters.length, "voting member")} would remain healthy (quorum is ${after.quorum})`;
  const reasons = [...obstacles.map(({ text }) => text), remaining].join("; ");
  const areEnough = others.length >= after.quorum;
  if (!areEnough || obstacles.some(({ isUnknown }) => isUnknown !== true))
    return { answer: "unsafe", message: `Not safe to stop ${stopped.name}: ${reasons}.`, after };
  if (obstacles.length > 0) return { ...unknownVerdict(stopped.name, reasons), after };
  return { answer: "safe", message: `Safe to stop ${stopped.name}: ${reasons}.`, after };
}
