/** Examines a running cluster, using the status that its members report. */
import { plural } from "../../../base/text/format";
import { hostOfUrl, isLoopbackUrl, isUnspecifiedHost } from "../../../base/net/loopback";
import { type Deployment, recoveryAdvice } from "../advice";
import { foreignPeersIn } from "../conditions/list";
import { type Answering, measuredConditions, nameOf, names } from "../conditions/measured";
import type { ClusterReport } from "../report";
import { toleranceOf } from "../tolerance";
import { canWrite, named, outOfService } from "../verdict-types";
import { conditionFindings } from "./conditions";
import {
  fail,
  type Finding,
  judgeAlarm,
  judgeVoters,
  noAlarms,
  ok,
  problemsOr,
  singleMember,
  unknown,
  warn,
} from "./findings";

function quorum(
  { members, leader, managed, verdict, conditions = [] }: ClusterReport,
  deployment: Deployment,
): Finding {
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
    return fail(
      "quorum",
      `${text}; that is not a quorum.`,
      ownFix || `Restart the unreachable members. ${recoveryAdvice("static", "")}`,
    );
  // A fenced member knows no leader, even if the others have one.
  if (leader === null && (fenced.length === 0 || verdict.kind === "no-quorum"))
    return fail(
      "quorum",
      "This member cannot reach a leader.",
      "If no leader is elected, check the peer ports and the members' logs.",
    );
  if (verdict.singleMember === true) return singleMember;
  if (silent.length + fenced.length === 0) {
    const behind = voters.filter(({ state }) => state === "lagging");
    if (behind.length > 0)
      return warn(
        "quorum",
        `Replication to ${named(behind)} is lagging.`,
        "Check the disk, CPU and network there.",
      );
    if (cause !== undefined)
      return warn(
        "quorum",
        `Can lose ${spare} of ${voters.length} voting members. ${cause}`,
        "See the ports check.",
      );
    const found = judgeVoters(voters.length, deployment);
    return found.state === "ok" || foreign?.remedy === undefined ? found : { ...found, fix: foreign.remedy };
  }
  return warn(
    "quorum",
    `${text}; ${spare === 0 ? "one more failure will stop writes" : `the cluster can lose ${spare} more`}.`,
    ownFix || `Restart or replace ${named(silent)}.`,
  );
}

function managedMode({ managed }: ClusterReport): Finding[] {
  if (managed === undefined) return [];
  const { size, voters, adding = 0, paused, waiting } = managed;
  const text =
    size === null
      ? "The cluster is not managed yet."
      : `The intended size is ${size}, and the cluster has ${plural(voters, "voting member")}${adding > 0 ? ` and is adding ${adding}` : ""}.`;
  const isAdding = adding > 0 && voters + adding === size;
  const expected = isAdding ? ["paused", "missing-members", "catching-up"] : ["paused"];
  const waits = waiting.flatMap(({ reason, message }) => (expected.includes(reason) ? [] : [message]));
  const fix =
    waits.join(" ") || (size === voters || isAdding ? "" : "Run keelson managed status for details.");
  return problemsOr(
    [
      ...(paused ? [warn("managed", "Managed mode is paused.", "Run keelson managed resume.")] : []),
      ...(fix === "" ? [] : [warn("managed", text, fix)]),
    ],
    ok("managed", text),
  );
}

/** Reports what keeps clients from working. Lost quorum and alarms have their own checks. */
function clients(overview: ClusterReport): Finding {
  const { cause, word, label = word, sentence, reasons } = overview.verdict;
  if (cause === undefined && canWrite(overview))
    return ok("clients", "No problems affecting clients were found.");
  if (cause === undefined || cause === "frozen")
    return unknown("clients", "See the quorum and alarms checks.");
  return (canWrite(overview) ? warn : fail)("clients", `${label}: ${sentence}`, reasons.join(" "));
}

function ports(members: readonly Answering[], problems: readonly string[] | undefined): Finding[] {
  const cut = members.flatMap((to) => {
    const from = members.filter(({ id, figures }) => id !== to.id && !figures.reaches.includes(to.id));
    const text = `${names(from)} cannot reach ${nameOf(to)} at ${to.peerUrls.join(", ")}.`;
    return from.length === 0
      ? []
      : [warn("ports", text, "Open that port, or correct the peer URL with keelson ctl member update.")];
  });
  const isLocal = (url: string): boolean => isLoopbackUrl(url) || isUnspecifiedHost(hostOfUrl(url));
  const hidden = members.filter(
    ({ clientUrls, peerUrls }) => members.length > 1 && clientUrls.every(isLocal) && !peerUrls.every(isLocal),
  );
  return problemsOr(
    [
      ...(problems ?? []).map((problem) =>
        warn(
          "ports",
          `${problem}.`,
          "Check --endpoints, that member's --listen-client-urls, and the firewall.",
        ),
      ),
      ...cut,
      ...hidden.map((member) =>
        warn(
          "ports",
          `${nameOf(member)} advertises ${member.clientUrls.join(", ")}, which is unreachable from other hosts.`,
          "Set --advertise-client-urls.",
        ),
      ),
    ],
    ok(
      "ports",
      (problems === undefined ? "" : "All endpoints respond. ") +
        (members.length > 1 ? `${named(members)} can reach each other.` : "No peer connections to check."),
    ),
  );
}

function versions(members: readonly Answering[]): Finding {
  const groups = [
    ...Map.groupBy(members, ({ figures: { version, featureLevel } }) =>
      featureLevel === undefined ? version : `${version} (feature level ${featureLevel})`,
    ),
  ];
  const text = `${groups.map(([version, group]) => `${version} on ${names(group)}`).join("; ")}.`;
  if (groups.length > 1) return warn("versions", text, "Complete the upgrade, one member at a time.");
  const older = members.filter(({ machine }) => machine === undefined);
  if (older.length > 0)
    return warn(
      "versions",
      `Some checks could not be run on ${names(older)}.`,
      "This usually indicates an older build. Complete the upgrade, one member at a time.",
    );
  return ok("versions", text);
}

/** One warning for each setting that differs, with each member's value. */
function settings(members: readonly Answering[]): Finding[] {
  const alike = [...Map.groupBy(members, ({ figures }) => figures.settingsHash).values()];
  if (alike.length <= 1) return [];
  if (members.some(({ machine }) => machine?.settings === undefined)) {
    const text = `Settings differ: ${alike.map(names).join(" vs. ")}.`;
    return [warn("versions", text, "Run the checks as a user with the root role to see the differences.")];
  }
  const flags = new Set(members.flatMap(({ machine }) => Object.keys(machine!.settings!)));
  return [...flags].flatMap((flag) => {
    const groups = [...Map.groupBy(members, ({ machine }) => machine!.settings![flag] ?? "not set")];
    if (groups.length === 1) return [];
    const values = groups.map(([value, group]) => `${value} on ${names(group)}`).join("; ");
    return [
      warn("versions", `Settings differ: --${flag} is ${values}.`, "Use the same value on all members."),
    ];
  });
}

function issuers(members: readonly Answering[]): Finding[] {
  const all = members.flatMap((member) =>
    (member.machine?.issuers ?? []).map((issuer) => ({ ...issuer, member })),
  );
  if (all.length === 0) return [];
  const failing = all.filter(({ problem }) => problem !== undefined);
  return problemsOr(
    [...Map.groupBy(failing, ({ name, problem }) => `${name} ${problem}`).values()].map((group) =>
      warn(
        "issuers",
        `Issuer ${group[0]!.name} on ${names(group.map(({ member }) => member))}: ${group[0]!.problem}.`,
        "Check the identity provider, and its settings in the setup file. Cached keys and passwords keep working.",
      ),
    ),
    ok("issuers", `No problems were found with ${[...new Set(all.map(({ name }) => name))].join(", ")}.`),
  );
}

interface Examined {
  readonly overview: ClusterReport;
  /** What is wrong with the endpoints that the command was given. Undefined if a member runs the checks. */
  readonly problems?: readonly string[];
}

export function examineCluster({ overview, problems }: Examined): Finding[] {
  const { verdict, alarms, conditions = measuredConditions(overview) } = overview;
  const { deployment = overview.managed === undefined ? "static" : "managed" } = overview;
  const members = overview.members.filter((member): member is Answering => member.figures !== null);
  const releases = versions(members);
  // Releases have different settings, so these are compared only when the versions agree.
  const differences = releases.state === "ok" ? settings(members) : [];
  const providers = issuers(members);
  // These warnings are printed once, under their released check names.
  const released: Record<string, Finding[]> = { "shared-settings": differences, "issuer-keys": providers };
  const listed = conditions.filter(({ name, advisory }) => advisory !== true || !released[name]?.length);
  return [
    quorum(overview, deployment),
    ...managedMode(overview),
    ...problemsOr(
      alarms.map(({ type, member }) =>
        judgeAlarm(type, overview.members.find(({ id }) => id === member)?.name || member, deployment),
      ),
      noAlarms,
    ),
    clients(overview),
    verdict.slowness === undefined
      ? ok("speed", "No slow members.")
      : warn("speed", verdict.slowness.sentence, `${verdict.slowness.fix} Run keelson top for details.`),
    ...ports(members, problems),
    ...problemsOr(differences, releases),
    ...providers,
    ...conditionFindings(listed),
  ];
}
