/** How old a standby's data is, and the condition that results. */
import { type Condition, critical, failed, overdue, verified, warning } from "../../base/domain/condition";
import { conditionTable } from "../../base/domain/condition-table";
import { hourMs } from "../../base/text/duration";
import { spanOf, written } from "../../base/text/format";
import { keepData } from "../../base/text/keep-data";
import { formatTime } from "../../base/text/time";
import { toleranceMs } from "../../member/log-clock";
import type { MemberWith } from "../../member/member";
import type { Activity } from "../../migration/standby/host";
import { hasOutdatedPasswords, type StandbyRecord } from "../../state/standby/record";
import { type SourceFacts, sourceFactsOf } from "./source-report";

const { lagWarningSeconds, comparisonWarningHours } = conditionTable.standby.levels;

/** The manual promises that access is withdrawn within this time. */
const accessAgeMsMax = 60_000;

export const standbyStates = ["following", "behind", "copying", "paused", "stopped"] as const;

/** REST returns this. */
export interface StandbyStatus {
  readonly state: (typeof standbyStates)[number];
  readonly sourceClusterId?: string;
  /** This member has every write that the source had acknowledged by this time. Absent before the first copy. */
  readonly completeUntil?: string;
  /** An upper bound for the age of `completeUntil`. Absent if the clock has been set back since. */
  readonly lagMs?: number;
  readonly comparedAt?: string;
  /** Present while the history starts at the end of a gap. */
  readonly closedGap?: ClosedGap;
  /** Absent until the source has responded. */
  readonly source?: SourceFacts;
}

export interface ClosedGap {
  /** The first revision and the first time that can be read or restored. */
  readonly revision: string;
  readonly restorableSince?: string;
  /** The snapshot in which the history before the gap was saved. It may have been deleted since. */
  readonly snapshot?: string;
}

export interface StatusMember extends Pick<MemberWith<"state" | "time">, "state" | "logTimeMs"> {
  readonly view: { readonly isLeader: boolean };
}

const iso = (atMs: number): string => new Date(atMs).toISOString();

/** Uses only this member's state, so a member that is cut off reports a growing lag. Undefined unless it is a standby. */
export function standbyStatusOf(member: StatusMember): StandbyStatus | undefined {
  const { active: record, lacksCopy } = member.state.standby;
  if (record === undefined) return undefined;
  const { source, confirmed, compared, sourceReport } = record;
  // The time of the confirmation is from the leader's clock.
  const nowMs = member.logTimeMs() + (member.view.isLeader ? 0 : toleranceMs);
  const lagMs = confirmed && confirmed.untilMs <= nowMs ? Math.ceil(nowMs - confirmed.untilMs) : undefined;
  const closedGap = closedGapOf(member.state);
  return {
    state: stateOf(record, lacksCopy, lagMs),
    ...(source !== undefined && { sourceClusterId: source.padStart(16, "0") }),
    ...(confirmed && { completeUntil: iso(confirmed.untilMs) }),
    ...(lagMs !== undefined && { lagMs }),
    ...(compared && { comparedAt: iso(compared.atMs) }),
    ...(closedGap && { closedGap }),
    ...(sourceReport && { source: sourceFactsOf(sourceReport) }),
  };
}

function closedGapOf({ standby, compactedRevision }: StatusMember["state"]): ClosedGap | undefined {
  const { fromRevision = 1, untilRevision, snapshot } = standby.record!.gap ?? {};
  // The first copy is recorded as a gap too.
  if (fromRevision === 1 || standby.lacksCopy || compactedRevision !== untilRevision) return undefined;
  const sinceMs = standby.delayOf(untilRevision)?.untilMs ?? standby.writtenAtMs(untilRevision);
  return {
    revision: String(untilRevision),
    ...(sinceMs !== undefined && { restorableSince: iso(sinceMs) }),
    ...(snapshot !== undefined && { snapshot }),
  };
}

function stateOf(
  record: StandbyRecord,
  lacksCopy: boolean,
  lagMs: number | undefined,
): StandbyStatus["state"] {
  if (record.divergence !== undefined) return "stopped";
  if (lacksCopy) return "copying";
  if (record.takeover !== undefined) return "paused";
  return isRecent(lagMs) ? "following" : "behind";
}

function isRecent(lagMs = Infinity): boolean {
  return lagMs <= 1_000 * lagWarningSeconds;
}

export function keepsUp({ state, lagMs }: StandbyStatus): boolean {
  return state === "following" || (state === "paused" && isRecent(lagMs));
}

export interface ConditionFacts {
  readonly record: StandbyRecord | undefined;
  readonly status: StandbyStatus | undefined;
  /** Whether this member has `--standby-of`. */
  readonly hasSource: boolean;
  /** Undefined if this member is not the leader. */
  readonly activity: Activity | undefined;
  readonly hasLeader: boolean;
  readonly nowMs: number;
}

/** Only the leader knows why the standby is behind, so the other members report only their own problems. */
export function standbyCondition(facts: ConditionFacts): Condition | undefined {
  const { record, status, activity } = facts;
  if (record === undefined || status === undefined)
    return facts.hasSource && record?.role !== "promoted" ? hasOwnData : undefined;
  if (!facts.hasSource) return lacksFlag;
  if (activity === undefined && facts.hasLeader) return undefined;
  if (!keepsUp(status)) {
    const condition = notKeepingUp(record, status, activity?.text ?? "this member has no leader");
    return { ...condition, text: condition.text + staleAccessText(record, facts.nowMs) };
  }
  return keepingUp(record, status, facts);
}

const hasOwnData = failed(
  "standby",
  "--standby-of is ignored, because this cluster has data of its own. The cluster is writable and copies nothing.",
  `Remove the flag, or start the standby with empty data directories (and --wal-dir, if set). ${keepData}.`,
);
const lacksFlag = failed(
  "standby",
  "The cluster is a standby, but this member has no --standby-of, so nothing is copied while it is the leader.",
  "Set the flag on every member. To make the cluster writable, promote it with keelson migrate.",
);
/** Whatever keeps the standby from reading the source's users may be hidden behind another cause. */
function staleAccessText({ access, accessReadAtMs }: StandbyRecord, nowMs: number): string {
  const readAtMs = Math.max(accessReadAtMs ?? 0, access?.passwords?.atMs ?? 0);
  if (access?.hasUsers !== true || readAtMs === 0 || nowMs - readAtMs <= accessAgeMsMax) return "";
  return ` It has not read the source's users since ${formatTime(readAtMs)}, so access that was withdrawn later may still work.`;
}

function notKeepingUp(record: StandbyRecord, { state, lagMs }: StandbyStatus, cause: string): Condition {
  const { confirmed, divergence, gap } = record;
  const until = confirmed ? ` It has all writes up to ${formatTime(confirmed.untilMs)}.` : "";
  if (state === "stopped") {
    return critical(
      "standby",
      `The standby has stopped following, because ${divergence}.${until}`,
      "It may have the only good copy. Run keelson snapshot save, and then promote it or replace it with a new standby.",
    );
  }
  if (state === "copying") {
    const saved = gap?.snapshot ? ` Its last complete state is in snapshot ${gap.snapshot}.` : "";
    return failed("standby", `The standby has no complete copy yet, and rejects reads: ${cause}.${saved}`);
  }
  const lag = lagMs === undefined ? "" : ` ${written(spanOf(lagMs))}`;
  const reason = state === "paused" ? "keelson migrate has paused it for a cut-over" : cause;
  return failed("standby", `The standby is${lag} behind its source: ${reason}.${until}`);
}

function keepingUp(
  { access, compared }: StandbyRecord,
  status: StandbyStatus,
  { activity, nowMs }: ConditionFacts,
): Condition {
  if (status.state === "paused")
    return warning(
      "standby",
      "keelson migrate has paused the standby for a cut-over.",
      "If that is abandoned, the standby resumes automatically.",
    );
  if (activity?.kind === "problem") return warning("standby", `The standby has a problem: ${activity.text}.`);
  const uncomparedMs = nowMs - (compared?.atMs ?? nowMs);
  if (uncomparedMs > comparisonWarningHours * hourMs)
    return overdue(
      "standby",
      `The standby's keys have not been compared with the source's for ${written(spanOf(uncomparedMs))}.`,
      uncomparedMs,
    );
  if (access?.isEnabled === true && hasOutdatedPasswords(access)) {
    return warning(
      "standby",
      "Password logins are suspended, because the source's users or roles have changed.",
      "They resume automatically after the next snapshot of the source, within an hour.",
    );
  }
  return verified("standby", "The standby is in sync with its source.", status.lagMs);
}
