/**
 * The checks of quorum, managed mode, alarms, clients, latency, network and versions. The REST API omits their results,
 * so the CLI recomputes them. They must therefore depend only on the JSON report.
 */
import {
  type Condition,
  critical,
  failed,
  notChecked,
  verified,
  warning,
} from "../../../base/domain/condition";
import { conditionTable } from "../../../base/domain/condition-table";
import { hostOfUrl, isLoopbackUrl, isUnspecifiedHost } from "../../../base/net/loopback";
import { plural } from "../../../base/text/format";
import { type Deployment, recoveryAdvice } from "../../deployment/advice";
import type { ClusterReport } from "../report";
import { toleranceOf } from "../tolerance";
import { canWrite, learnerAdvice, named, outOfService } from "../verdict-types";
import { foreignPeersIn, problemsOr } from "./list";
import { type Answering, answeringIn, nameOf, names } from "./measured";
import { judgeAlarm, judgeVoters, noAlarms } from "./rules";

/** A single member that only its own machine can reach is meant to have no redundancy. */
const singleMember: Condition = {
  ...notChecked("quorum", "Single member on loopback: no redundancy."),
  remedy: "Run keelson demo to try a three-member cluster, or keelson init to set one up for production.",
  reason: "single-member",
};

/** With `doctor`, the results are more detailed, and include the problems of the command's endpoints. */
export function availabilityConditions(
  report: ClusterReport,
  doctor?: { problems: readonly string[] | undefined },
): Condition[] {
  const { alarms, members } = report;
  const [answering, deployment] = [answeringIn(report), report.deployment];
  const raised = alarms.map(({ type, member }) =>
    judgeAlarm(
      type,
      members.find(({ id }) => id === member)?.name || member,
      deployment,
      report.standby !== undefined,
    ),
  );
  return [
    outdatedQuorum(report) ?? quorum(report, deployment),
    ...managedMode(report),
    ...problemsOr(raised, noAlarms),
    clients(report),
    speed(report),
    ...ports(answering, doctor?.problems, members.length),
    versions(answering, doctor !== undefined),
  ];
}

/** Only the verdict knows whose votes do not count. */
function outdatedQuorum({ verdict: { cause, sentence, reasons } }: ClusterReport): Condition | undefined {
  return cause === "outdated" ? critical("quorum", sentence, reasons.join(" ")) : undefined;
}

/** The redundancy condition of a cluster in which all members respond. */
function redundancy({ members, managed, conditions = [] }: ClusterReport, deployment: Deployment): Condition {
  const found = judgeVoters(members.filter(({ learner }) => !learner).length, deployment);
  const remedy =
    foreignPeersIn(conditions)?.remedy ?? (managed === undefined ? learnerAdvice(members) : undefined);
  return found.state === "verified" || remedy === undefined ? found : { ...found, remedy };
}

function quorum(report: ClusterReport, deployment: Deployment): Condition {
  const { members, leader, managed, verdict, conditions = [] } = report;
  if (members.some(({ state }) => state === "checking"))
    return notChecked("quorum", "Not all members have reported their status yet.");
  const fenced = members.filter((member) => member.fenced === true);
  const foreign = foreignPeersIn(conditions);
  // The verdict has the advice that fits the intended size of managed mode, and members that are running already.
  const ownFix =
    foreign?.remedy ?? ((managed !== undefined || fenced.length > 0) && verdict.reasons.join(" "));
  const voters = members.filter(({ learner }) => !learner);
  const silent = members.filter(({ figures }) => figures === null);
  const answering = voters.flatMap(({ figures, ...voter }) => {
    if (figures === null || voter.fenced === true) return [];
    const roundTripsMs = Object.fromEntries(figures.reaches.map((id) => [id, 0]));
    return { ...voter, uptimeMs: 1_000 * figures.uptimeSeconds, roundTripsMs };
  });
  const { spare, cause } = toleranceOf(answering, voters.length);
  const text = `${outOfService(silent, fenced)}, leaving ${answering.length} of ${plural(voters.length, "voting member")}`;
  if (spare < 0)
    return critical(
      "quorum",
      `${text}; that is not a quorum.`,
      ownFix || `Restart the unreachable members. ${recoveryAdvice("static", "")}`,
    );
  // A fenced member knows no leader, even if the others have one.
  if (leader === null && (fenced.length === 0 || verdict.kind === "no-quorum"))
    return critical(
      "quorum",
      "This member cannot reach a leader.",
      "If no leader is elected, check the peer ports and the members' logs.",
    );
  if (verdict.singleMember === true) return singleMember;
  if (silent.length + fenced.length === 0) {
    const behind = voters.filter(({ state }) => state === "lagging");
    if (behind.length > 0)
      return failed(
        "quorum",
        `Replication to ${named(behind)} is lagging.`,
        "Check the disk, CPU and network there.",
      );
    if (cause !== undefined)
      return (spare === 0 ? failed : warning)(
        "quorum",
        `Can lose ${spare} of ${voters.length} voting members. ${cause}`,
        "See the ports check.",
      );
    return redundancy(report, deployment);
  }
  // A learner that has never started does not change the verdict.
  const isAwaited =
    spare > 0 && fenced.length === 0 && silent.every(({ learner, name }) => learner && name === "");
  return (isAwaited ? warning : failed)(
    "quorum",
    `${text}; ${spare === 0 ? "one more failure will stop writes" : `the cluster can lose ${spare} more`}.`,
    ownFix || `Restart or replace ${named(silent)}.`,
  );
}

function managedMode({ managed, members }: ClusterReport): Condition[] {
  if (managed === undefined) return [];
  const { size, voters, adding = 0, paused, waiting } = managed;
  const text =
    size === null
      ? "The cluster is not managed yet."
      : `The intended size is ${size}, and the cluster has ${plural(voters, "voting member")}${adding > 0 ? ` and is adding ${adding}` : ""}.`;
  const isAdding = adding > 0 && voters + adding === size;
  const expected = isAdding ? ["paused", "missing-members", "catching-up"] : ["paused"];
  const waits = waiting
    .filter(({ reason }) => !expected.includes(reason))
    .map(({ reason, message }) => (reason === "no-quorum" ? "See the quorum check." : message));
  const fix = waits.join(" ") || (size === voters || isAdding ? "" : conditionTable.managed.remedy);
  const harmful = size === null ? "size-mismatch" : "not-managed";
  const isHarmful = voters + adding < (size ?? 0) || waiting.some(({ reason }) => reason === harmful);
  return problemsOr(
    [
      ...(paused ? [failed("managed", "Managed mode is paused.", "Run keelson managed resume.")] : []),
      ...(fix === "" ? [] : [(isHarmful ? failed : warning)("managed", text, fix)]),
    ],
    (members.some(({ state }) => state === "checking") ? notChecked : verified)("managed", text),
  );
}

/** Reports what keeps clients from working. Lost quorum and alarms have their own checks. */
function clients(overview: ClusterReport): Condition {
  const { cause, word, label = word, sentence, reasons } = overview.verdict;
  if (cause === undefined && canWrite(overview))
    return verified("clients", "No problems affecting clients were found.");
  if (cause === undefined || cause === "frozen")
    return notChecked("clients", "See the quorum and alarms checks.");
  return (canWrite(overview) ? failed : critical)("clients", `${label}: ${sentence}`, reasons.join(" "));
}

function speed(report: ClusterReport): Condition {
  const { slowness } = report.verdict;
  if (!canWrite(report)) return notChecked("speed", "Latency is not judged while writes fail.");
  if (slowness === undefined) return verified("speed", "No slow members.");
  return failed("speed", slowness.sentence, `${slowness.fix} ${conditionTable.speed.remedy}`);
}

function ports(
  members: readonly Answering[],
  problems: readonly string[] | undefined,
  total: number,
): Condition[] {
  const cut = members.flatMap((to) => {
    const from = members.filter(({ id, figures }) => id !== to.id && !figures.reaches.includes(to.id));
    const text = `${names(from)} cannot reach ${nameOf(to)} at ${to.peerUrls.join(", ")}.`;
    return from.length === 0 ? [] : [warning("ports", text)];
  });
  const isLocal = (url: string): boolean => isLoopbackUrl(url) || isUnspecifiedHost(hostOfUrl(url));
  const hidden = members.filter(
    ({ clientUrls, peerUrls }) => members.length > 1 && clientUrls.every(isLocal) && !peerUrls.every(isLocal),
  );
  return problemsOr(
    [
      ...(problems ?? []).map((problem) =>
        warning(
          "ports",
          `${problem}.`,
          "Check --endpoints, that member's --listen-client-urls, and the firewall.",
        ),
      ),
      ...cut,
      ...hidden.map((member) =>
        warning(
          "ports",
          `${nameOf(member)} advertises ${member.clientUrls.join(", ")}, which is unreachable from other hosts.`,
          "Set --advertise-client-urls.",
        ),
      ),
    ],
    (members.length < 2 && total > 1 ? notChecked : verified)(
      "ports",
      (problems === undefined ? "" : "All endpoints respond. ") +
        (members.length > 1 ? `${named(members)} can reach each other.` : "No peer connections to check."),
    ),
  );
}

/** Feature levels are mentioned only if they differ, or if `isDetailed`. */
function versions(members: readonly Answering[], isDetailed: boolean): Condition {
  const hasLevels = isDetailed || new Set(members.map(({ figures }) => figures.featureLevel)).size > 1;
  const groups = [
    ...Map.groupBy(members, ({ figures: { version, featureLevel } }) =>
      featureLevel === undefined || !hasLevels ? version : `${version} (feature level ${featureLevel})`,
    ),
  ];
  const text = `${groups.map(([version, group]) => `${version} on ${names(group)}`).join("; ")}.`;
  return (groups.length > 1 ? warning : verified)("versions", text);
}
