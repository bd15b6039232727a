/**
 * Sums up the state of the cluster in one word and one sentence. The result depends only on the members' status reports
 * and the other arguments. A report that is older than three seconds counts as missing.
 */
import type { Condition } from "../../base/domain/condition";
import { majorityOf } from "../../base/domain/majority";
import { plural, spanOf, written } from "../../base/text/format";
import { isFreezeAlarm } from "../../base/domain/migration-freeze";
import { outdatedText } from "../../member/membership/outdated";
import type { ManagedState } from "../managed/state";
import { fullVisibility, type Visibility } from "./activity/visibility";
import { type Deployment, growAdvice, replaceAdvice, totalLossAdvice } from "../deployment/advice";
import { blockedWrites, stallOf } from "./blocked-writes";
import { foreignPeersIn, isProblem, isUnhealthy, outcomeOf, reasonsOf } from "./conditions/list";
import { failingRequests } from "./failing-requests";
import { downAdvice, lostQuorumRemedies, managedFindings } from "./managed-verdict";
import { isFresh, lagWarningMs } from "./member-state";
import { outdatedIn, outdatedOutage, survivorIn } from "./outdated-verdict";
import {
  canWrite,
  type JudgedAlarm,
  type JudgedMember,
  learnerAdvice,
  named,
  type Obstacle,
  outOfService,
  type Remedies,
  unreachable,
  type VerdictCause,
} from "./verdict-types";
import { type Slowness, slownessOf } from "./slowness";
import { toleranceOf } from "./tolerance";

/** From best to worst. If several apply, the worst is the verdict. */
export const verdictKinds = [
  /** All voting members are in sync, the cluster can tolerate a failure, and no condition has failed or is overdue. */
  "healthy",
  /** Request latency or fsync latency is high, or a member's process stalls. */
  "slow",
  /** The cluster works, but has no redundancy, or a condition has failed or is overdue. */
  "at-risk",
  /** A member is unreachable, fenced, lagging or failing requests, or is missing and not being added by name. */
  "degraded",
  /** The cluster has a quorum, but does not accept or complete writes. */
  "read-only",
  /** At least half of the voting members are unreachable or outdated, or an election is in progress. */
  "no-quorum",
  /** The members have not reported their status yet. */
  "unknown",
  /** The responding member is not in the cluster's member list. */
  "isolated",
  /** A CORRUPT alarm is active. */
  "corrupt",
] as const;
export type VerdictKind = (typeof verdictKinds)[number];

export interface Verdict {
  readonly kind: VerdictKind;
  /** The state in a few words. Programs compare it, so its values never change. */
  readonly word: string;
  /** The state as it is displayed, such as "Healthy". */
  readonly label: string;
  /** True if the only risk is that the cluster is a single local member. That state is displayed without a warning. */
  readonly singleMember?: boolean;
  /** A one-sentence summary, such as "Can lose 1 of 3 voting members." */
  readonly sentence: string;
  /** What the operator should take care of, most urgent first. */
  readonly reasons: readonly string[];
  /**
   * The likeliest cause of slowness. Set for the verdict "slow", and for "at-risk" and "degraded" if the cluster is also
   * slow.
   */
  readonly slowness?: Slowness;
  /** Why clients cannot work, if the kind does not say it. */
  readonly cause?: VerdictCause;
  /** Set if too few members can vote. `reasons` has the same texts; the console shows them separately. */
  readonly remedies?: Remedies;
}

interface Judged {
  /** The id of the member that makes the verdict. */
  readonly self: string;
  readonly members: readonly JudgedMember[];
  readonly conditions?: readonly Condition[];
  readonly alarms: readonly JudgedAlarm[];
  readonly isMigrationTarget?: boolean;
  /** Undefined unless the cluster is a standby. */
  readonly standby?: object | undefined;
  /** Undefined outside managed mode. */
  readonly managed?: ManagedState | undefined;
  readonly deployment?: Deployment;
}

const words: Readonly<Record<VerdictKind, string>> = {
  healthy: "Healthy",
  slow: "Slow",
  "at-risk": "At risk",
  degraded: "Degraded",
  "read-only": "Read-only",
  "no-quorum": "No quorum",
  isolated: "Isolated",
  corrupt: "Corrupt",
  unknown: "Not known yet",
};

function verdict(kind: VerdictKind, sentence: string, reasons: readonly string[] = []): Verdict {
  return {
    kind,
    word: words[kind],
    label: kind === "unknown" ? "Checking" : words[kind],
    sentence,
    reasons: [...reasons],
  };
}

/** A single local member is displayed without a warning, so it must not hide one. */
function rankOf({ kind, singleMember }: Pick<Verdict, "kind" | "singleMember">): number {
  return singleMember === true ? 0 : verdictKinds.indexOf(kind);
}

/** Every verdict is chosen here. Of equally bad ones, the first wins. */
function worstOf(candidates: Iterable<Verdict>): Verdict {
  return [...candidates].reduce((worst, one) => (rankOf(one) > rankOf(worst) ? one : worst));
}

function obstructed(kind: VerdictKind, obstacle: Obstacle, further: readonly string[]): Verdict {
  return { kind, ...obstacle, label: obstacle.word, reasons: [...obstacle.reasons, ...further] };
}

/**
 * Returns the cluster's health. A learner that has never started is listed in `reasons`, but does not affect
 * `kind`.
 */
export function judge({ members, ...cluster }: Judged, sight: Visibility = fullVisibility): Verdict {
  const awaited = members.filter(({ learner, name }) => learner && name === "");
  const started = members.filter((member) => !awaited.includes(member));
  // A fenced member rejects all requests. That is a symptom, and must not hide the cause.
  const serving = started.filter((member) => isFresh(member) && member.isFenced !== true);
  // Damage has a verdict of its own, with the advice that fits the deployment.
  const conditions = (cluster.conditions ?? []).filter(
    ({ name, member }) =>
      name !== "scrub" || !members.some(({ id, isDamaged }) => id === member && isDamaged),
  );
  const basic = withLostFiles(
    worstOf(candidatesOf({ ...cluster, conditions, members: started }, learnerAdvice(members))),
    serving,
    conditions,
  );
  const measured = withSpeed(withFailures(basic, serving, sight), slownessOf(serving, sight));
  const found = cluster.managed === undefined ? measured : withManaged(measured, cluster.managed);
  const notes: string[] = [];
  if (awaited.length === 1) notes.push("A learner was added but has not started yet.");
  if (awaited.length > 1) notes.push(`${awaited.length} learners were added but have not started yet.`);
  const own = members.find(({ id }) => id === cluster.self);
  if (own?.learner === true) notes.push(`${named([own])} is a learner and serves only serializable reads.`);
  notes.push(...serving.flatMap(scrubNotes));
  // Without a quorum no comparison can run, so an overdue one is only a symptom.
  const isSymptom = ({ name, overdue }: Condition): boolean =>
    found.kind === "no-quorum" && overdue === true && ["history", "stored-state"].includes(name);
  // A more severe state must not hide a member's problem. Space and backups can wait until writes are possible again.
  const problems = conditions.filter((one) =>
    one.member === undefined
      ? isUnhealthy(one) && canWrite({ verdict: found })
      : isProblem(one) && !isSymptom(one),
  );
  const reasons = new Set([...found.reasons, ...reasonsOf(problems), ...notes]);
  reasons.delete(found.sentence);
  return { ...found, reasons: [...reasons] };
}

/** Each row is verified when it is read, so a member that has not verified all of them yet is not unhealthy. */
function scrubNotes(member: JudgedMember): string[] {
  const { scrub, isDamaged } = member;
  if (scrub === undefined || scrub.verifiedAtMs !== undefined || isDamaged === true) return [];
  const percent = Math.floor((scrub.progress ?? 0) * 100);
  return [`${named([member])} is still verifying its database after a restart (${percent} %).`];
}

/** A member whose files were deleted suspends its log. That looks like a hanging disk, so the real cause replaces that. */
function withLostFiles(
  found: Verdict,
  members: readonly JudgedMember[],
  conditions: readonly Condition[],
): Verdict {
  const lost = new Set<string | undefined>(
    members.filter(({ hasLostData }) => hasLostData).map(({ id }) => id),
  );
  const [sentence, ...reasons] = reasonsOf(
    conditions.filter(
      (one) => one.name === "restart-files" && outcomeOf(one) === "failed" && lost.has(one.member),
    ),
  );
  if (found.cause !== "stalled" || sentence === undefined) return found;
  const symptom = stallOf(members.filter(({ id }) => lost.has(id)));
  const others = [found.sentence, ...found.reasons].filter(
    (text) => text !== symptom?.sentence && !symptom?.reasons.includes(text),
  );
  return { ...found, sentence, reasons: [...reasons, ...others] };
}

/** A concern of managed mode becomes the verdict if it is more severe, and otherwise a reason. */
function withManaged(found: Verdict, managed: ManagedState): Verdict {
  // Without a quorum nothing else matters, and the replicated state may be stale.
  if (["no-quorum", "isolated", "unknown"].includes(found.kind)) return found;
  const { concerns, advice } = managedFindings(managed);
  const sentences = concerns.map(({ sentence }) => sentence);
  const reasons = [...sentences, ...advice, found.sentence, ...found.reasons];
  return worstOf([
    { ...found, reasons: [...found.reasons, ...sentences, ...advice] },
    ...concerns.map(({ kind, sentence }) => ({ ...found, ...verdict(kind, sentence, reasons) })),
  ]);
}

/** If most requests fail although the cluster accepts writes, the verdict becomes "degraded". */
function withFailures(found: Verdict, members: readonly JudgedMember[], sight: Visibility): Verdict {
  if (!canWrite({ verdict: found }) || found.cause !== undefined) return found;
  const { obstacle, note } = failingRequests(members, sight);
  if (obstacle !== undefined)
    return worstOf([
      obstructed("degraded", obstacle, found.kind === "healthy" ? [] : [found.sentence]),
      found,
    ]);
  return note === undefined ? found : { ...found, reasons: [...found.reasons, note] };
}

/** Returns "slow" for a slow cluster. If the verdict is already worse, adds the slowness to its reasons. */
function withSpeed(found: Verdict, [slowness, ...further]: readonly Slowness[]): Verdict {
  if (slowness === undefined || !canWrite({ verdict: found })) return found;
  const risks = found.kind === "at-risk" ? [found.sentence] : [];
  // The condition `disk` lists all slow disks in one sentence.
  const others = further.filter(({ cause }) => cause !== "disk" || slowness.cause !== "disk");
  const reasons = [slowness.fix, ...others.slice(0, 2).map(({ sentence }) => sentence), ...risks];
  const besides = { ...found, reasons: [...found.reasons, slowness.sentence] };
  return { ...worstOf([besides, verdict("slow", slowness.sentence, reasons)]), slowness };
}

/** What the verdicts below are derived from. */
interface Cluster extends Required<Omit<Judged, "standby">>, Pick<Judged, "standby"> {
  readonly own: JudgedMember;
  readonly voters: readonly JudgedMember[];
  readonly silent: readonly JudgedMember[];
  readonly fenced: readonly JudgedMember[];
  readonly serving: readonly JudgedMember[];
  /** The voters that are serving. */
  readonly answering: readonly JudgedMember[];
  readonly spare: number;
  /** The broken connection that lowers `spare`. */
  readonly cut: string | undefined;
  /** One sentence for each member that is out of service. */
  readonly absences: readonly string[];
  /** Sentences about a missing leader or a broken connection. */
  readonly notes: readonly string[];
  /** What the failed and overdue conditions say. */
  readonly dangers: readonly string[];
  /** The advice for promoting the learners. Undefined if there are none. */
  readonly promotion: string | undefined;
}

/** Yields every verdict that applies. */
function* candidatesOf(judged: Judged, promotion: string | undefined): Generator<Verdict> {
  const { self, members, conditions = [], isMigrationTarget = false, managed } = judged;
  const { deployment = managed === undefined ? "static" : "managed" } = judged;
  const own = members.find(({ id }) => id === self);
  if (own === undefined) return yield verdict("isolated", "This member is not in the cluster's member list.");
  if (!isFresh(own)) return yield verdict("unknown", "This member has not collected its status yet.");
  const silent = members.filter((member) => !isFresh(member));
  // A status can be stale although no poll has failed. This happens just after polling resumes.
  const asked = silent.filter(({ silentMs }) => silentMs === undefined);
  if (asked.length > 0) yield verdict("unknown", `Waiting for ${named(asked)} to respond.`);
  const voters = members.filter(({ learner }) => !learner);
  const fenced = members.filter((member) => isFresh(member) && member.isFenced === true);
  const serving = members.filter((member) => isFresh(member) && member.isFenced !== true);
  const answering = serving.filter(({ learner }) => !learner);
  const { spare, cause: cut } = toleranceOf(answering, voters.length);
  const absences = silent.map((member) => `${unreachable([member])}.`);
  if (fenced.length > 0) absences.unshift(`${outOfService([], fenced)}.`);
  const notes = cut === undefined ? [] : [cut];
  if (own.leader === undefined && own.isFenced !== true) notes.unshift("This member cannot reach a leader.");
  const dangers = reasonsOf(conditions.filter(isUnhealthy));
  const groups = { own, voters, silent, fenced, serving, answering };
  const findings = { spare, cut, absences, notes, dangers, promotion };
  const cluster = { ...judged, conditions, isMigrationTarget, managed, deployment, ...groups, ...findings };
  for (const part of [corruption, outages, degradations, risks]) yield* part(cluster);
}

function* corruption({ members, alarms, deployment }: Cluster): Generator<Verdict> {
  const corrupt = alarms.filter((alarm) => alarm.type === "corrupt" && !isFreezeAlarm(alarm));
  if (corrupt.length === 0) return;
  const who = members.filter(({ id }) => corrupt.some(({ member }) => member === id));
  // etcd raises the alarm with the id 0 if it cannot tell which member differs.
  if (who.length === 0 && corrupt.every(({ member }) => !/^0+$/.test(member))) {
    yield verdict(
      "corrupt",
      "Writes are rejected because of a CORRUPT alarm for a member that is not in the cluster.",
      ["If keelson ctl endpoint hashkv --cluster shows equal hashes, run: keelson ctl alarm disarm"],
    );
  }
  const fix = replaceAdvice(deployment, who.length === 1 ? named(who) : "the member that differs");
  yield verdict(
    "corrupt",
    `The data on ${who.length === 0 ? "one member" : named(who)} differs from the other members; writes are rejected.`,
    [`Compare the members' data. ${fix}`],
  );
}

/** The states in which no write succeeds. */
function* outages(cluster: Cluster): Generator<Verdict> {
  const { own, voters, fenced, answering, absences, managed, deployment } = cluster;
  const isLeaderless = [own, ...answering].every(({ leader }) => leader === undefined);
  const outage = isLeaderless ? outdatedOutage(cluster) : undefined;
  if (outage !== undefined || cluster.spare < 0) {
    const down = voters.filter((voter) => !isFresh(voter));
    // Forcing this member would revive a cluster that has been replaced.
    const isReplaced = managed?.waiting.some(({ reason }) => reason === "other-cluster") === true;
    // Do not advise starting or giving up members that are running in another cluster or on an incompatible release.
    // The condition that reports them includes the remedy.
    const remedies: Remedies = foreignPeersIn(cluster.conditions)
      ? { safe: [] }
      : outage === undefined || isReplaced
        ? {
            ...lostQuorumRemedies(managed, deployment, down, own.name, own.isForceSpent),
            ...survivorIn(answering),
          }
        : outage.remedies;
    const lost = verdict(
      "no-quorum",
      outage?.sentence ??
        `Writes fail. Only ${answering.length} of ${plural(voters.length, "voting member")} can ${fenced.length === 0 ? "be reached" : "vote"}; quorum is ${majorityOf(voters.length)}.`,
      [
        ...(fenced.length === 0 ? [] : absences),
        ...remedies.safe,
        ...(remedies.forced === undefined ? [] : [remedies.forced]),
        "Data may be stale: if only the network is down, the other members may still accept writes.",
      ],
    );
    yield { ...lost, remedies, ...(outage && { cause: "outdated" }) };
  }
  if (isLeaderless) {
    const outdated = outdatedIn(cluster).map((one) => `${outdatedText([named([one])])}.`);
    yield verdict("no-quorum", "There is no leader; an election is in progress.", [...outdated, ...absences]);
  }
  const blocked = blockedWrites(
    cluster.serving,
    cluster.alarms,
    cluster.isMigrationTarget,
    deployment,
    cluster.standby !== undefined,
  );
  if (blocked !== undefined) yield obstructed("read-only", blocked, [...absences, ...cluster.notes]);
}

function* degradations(cluster: Cluster): Generator<Verdict> {
  const { members, voters, silent, fenced, spare, notes, dangers, deployment } = cluster;
  const managed = cluster.managed?.size === undefined ? undefined : cluster.managed;
  const reasons = [...cluster.absences, ...notes, ...dangers];
  const damaged = members.filter((member) => isFresh(member) && member.isDamaged === true);
  if (damaged.length > 0) {
    const sentence = `The database of ${named(damaged)} is damaged.`;
    const fix =
      managed !== undefined && voters.length - damaged.length >= majorityOf(voters.length)
        ? "Check the disk. The member is repaired automatically as long as the remaining members have a quorum."
        : members.length > damaged.length
          ? `Check the disk. ${replaceAdvice(deployment, "the member")}`
          : `A member with a damaged database cannot be restarted. Check the disk, ${totalLossAdvice(deployment)}.`;
    yield obstructed(
      "degraded",
      { cause: "damaged", word: words.degraded, sentence, reasons: [fix] },
      reasons,
    );
  }
  const stall = stallOf(cluster.answering);
  if (stall !== undefined) yield obstructed("degraded", { ...stall, word: words.degraded }, reasons);
  if (silent.length + fenced.length > 0) {
    const left =
      spare === 0
        ? "one more failure will stop writes"
        : `the cluster can lose ${plural(spare, "more member")}`;
    const advice =
      managed && !foreignPeersIn(cluster.conditions) ? downAdvice(managed, deployment, silent) : [];
    yield verdict("degraded", `${outOfService(silent, fenced)}; ${left}.`, [...advice, ...notes, ...dangers]);
  }
  const behind = voters.filter(({ lagMs = 0 }) => lagMs >= lagWarningMs);
  if (behind.length > 0) {
    const sentence = `${named(behind)} ${behind.length === 1 ? "is" : "are"} lagging by ${written(spanOf(behind[0]!.lagMs!))}.`;
    yield verdict("degraded", sentence, reasons);
  }
}

/** Always ends with a verdict, which is "healthy" if the cluster has no risk. */
function* risks(cluster: Cluster): Generator<Verdict> {
  const { own, members, voters, spare, cut, dangers, managed, deployment } = cluster;
  const reasons = [...cluster.absences, ...cluster.notes];
  if (own.leader === undefined || dangers.length > 0) {
    const [first, ...further] = [...dangers, ...reasons];
    yield verdict("at-risk", first!, further);
  }
  if (members.length === 1 && own.isLocal === true && managed === undefined) {
    const local = verdict("at-risk", "Running on loopback only, without redundancy.");
    return yield { ...local, label: "Single member", singleMember: true };
  }
  // If the intended size is larger, managed mode has its own advice.
  const growth = (advice: string): string[] => {
    if (managed?.size === undefined) return [cluster.promotion ?? advice];
    return managed.size < 3 ? [`${advice} ${growAdvice(deployment, voters.length)}`] : [];
  };
  if (voters.length === 1) {
    const sentence = "The cluster has a single voting member and no redundancy.";
    yield verdict("at-risk", sentence, growth("Add two members to tolerate one failure."));
  }
  if (spare === 0 && cut !== undefined)
    yield verdict("at-risk", cut, ["One failure can stop writes. Check the network and the peer ports."]);
  if (spare === 0) {
    const sentence = "The cluster cannot tolerate a failure: both voting members are required for quorum.";
    yield verdict("at-risk", sentence, growth("Add a third member to tolerate one failure."));
  }
  yield verdict("healthy", `Can lose ${spare} of ${voters.length} voting members.`, reasons);
}
