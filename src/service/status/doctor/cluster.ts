/** Examines a running cluster, using the status that its members report. */
import { millisecondsOf, plural, written } from "../../../base/text/format";
import { hostOfUrl, isLoopbackUrl, isUnspecifiedHost } from "../../../base/net/loopback";
import { type Deployment, recoveryAdvice, tlsAdvice } from "../advice";
import type { ClusterReport, MemberReport as Member } from "../report";
import { canWrite, named, unreachable } from "../verdict-types";
import { conditionFindings } from "./conditions";
import { examineEncryption } from "./encryption";
import {
  autoCompacting,
  clockFix,
  fail,
  type Finding,
  judgeAlarm,
  judgeBackup,
  judgeCertificates,
  judgeFsync,
  judgeHistory,
  judgeOpenFiles,
  judgeSpace,
  judgeVoters,
  noAlarms,
  noCertificates,
  ok,
  problemsOr,
  singleMember,
  unknown,
  warn,
} from "./findings";

const skewWarningMs = 500;

type Answering = Member & { readonly figures: NonNullable<Member["figures"]> };
const nameOf = ({ name, id }: Pick<Member, "name" | "id">): string => name || id;
const names = (members: readonly Member[]): string => members.map(nameOf).join(", ");
const untold = (check: string): Finding => unknown(check, "No member has reported data for this check.");
const worstFirst = <Item>(items: readonly Item[], badness: (item: Item) => number): Item[] =>
  items.toSorted((a, b) => badness(b) - badness(a));

function quorum({ members, leader, managed, verdict }: ClusterReport, deployment: Deployment): Finding {
  // In managed mode, the verdict has the advice that fits the intended size.
  const managedFix = managed && verdict.reasons.join(" ");
  const voters = members.filter(({ learner }) => !learner);
  const silent = members.filter(({ figures }) => figures === null);
  const answering = voters.filter(({ figures }) => figures !== null).length;
  const spare = answering - Math.floor(voters.length / 2) - 1;
  const text = `${unreachable(silent)}, leaving ${answering} of ${plural(voters.length, "voting member")}`;
  if (spare < 0)
    return fail(
      "quorum",
      `${text}; the cluster has no quorum.`,
      managedFix || `Restart the unreachable members. ${recoveryAdvice("static", "")}`,
    );
  if (leader === null)
    return fail(
      "quorum",
      "There is no leader.",
      "If no leader is elected, check the peer ports and the members' logs.",
    );
  if (verdict.singleMember === true) return singleMember;
  if (silent.length === 0) return judgeVoters(voters.length, deployment);
  return warn(
    "quorum",
    `${text}; ${spare === 0 ? "one more failure will stop writes" : `the cluster can lose ${spare} more`}.`,
    managedFix || `Restart or replace ${named(silent)}.`,
  );
}

function managedMode({ managed }: ClusterReport): Finding[] {
  if (managed === undefined) return [];
  const { size, voters, paused, waiting } = managed;
  const text =
    size === null
      ? "The cluster is not managed yet."
      : `The intended size is ${size}, and the cluster has ${plural(voters, "voting member")}.`;
  const waits = waiting.flatMap(({ reason, message }) => (reason === "paused" ? [] : [message]));
  const fix = waits.join(" ") || (size === voters ? "" : "Run keelson managed status for details.");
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

function clock(members: readonly Answering[]): Finding {
  if (members.length < 2) return ok("clock", "No other member is available for a clock comparison.");
  const sorted = worstFirst(members, ({ figures }) => figures.clockAheadMs);
  const [first, last] = [sorted[0]!, sorted.at(-1)!];
  const apartMs = first.figures.clockAheadMs - last.figures.clockAheadMs;
  if (apartMs < skewWarningMs) return ok("clock", "The members' clocks are synchronized.");
  return warn(
    "clock",
    `The clock on ${nameOf(first)} is ${written(millisecondsOf(apartMs))} ahead of ${nameOf(last)}.`,
    clockFix,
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

function sharedCas(members: readonly Answering[]): Finding[] {
  const affected = members.filter(({ machine }) => machine?.sharedCa !== undefined);
  return [...Map.groupBy(affected, ({ machine }) => machine!.sharedCa!.risk)].map(([risk, group]) =>
    warn("certificates", `${names(group)}: ${risk}`, group[0]!.machine!.sharedCa!.fix),
  );
}

function compaction(
  { members, revision, compactedRevision, compactedAt, time }: ClusterReport,
  deployment: Deployment,
): Finding {
  const off = members.filter(({ machine }) => machine?.autoCompaction === false);
  const on = members.filter(({ machine }) => machine?.autoCompaction === true);
  if (off.length === 0) return on.length === 0 ? untold("compaction") : autoCompacting;
  if (on.length > 0)
    return warn(
      "compaction",
      `Automatic compaction is disabled on ${names(off)}.`,
      "Only the leader runs automatic compaction. Set the same --auto-compaction-retention on all members.",
    );
  const ageMs = compactedAt === null ? undefined : Date.parse(time) - Date.parse(compactedAt);
  return judgeHistory(
    "Automatic compaction is disabled. ",
    Number(revision),
    compactedRevision === null ? undefined : Number(compactedRevision),
    ageMs,
    deployment,
  );
}

/** Only root gets the state of quotas, and only from releases that have them. */
function quotas({ quotas: found }: ClusterReport): Finding[] {
  if (found === undefined) return [];
  const fix = "Reduce the usage, or raise the limit in the setup file or with keelson quota set.";
  return problemsOr(
    found.map(({ text }) => warn("quotas", `${text}.`, fix)),
    ok("quotas", "No prefix or user is near its quota."),
  );
}

interface Examined {
  readonly overview: ClusterReport;
  /** What is wrong with the endpoints that the command was given. Undefined if a member runs the checks. */
  readonly problems?: readonly string[];
}

export function examineCluster({ overview, problems }: Examined): Finding[] {
  const { verdict, alarms, lastBackup, backupSchedule } = overview;
  const { deployment = overview.managed === undefined ? "static" : "managed" } = overview;
  const nowMs = Date.parse(overview.time);
  const members = overview.members.filter((member): member is Answering => member.figures !== null);
  const machines = members.flatMap((member) =>
    member.machine === undefined ? [] : [{ ...member.machine, name: nameOf(member) }],
  );
  const syncs = members.flatMap((member) => {
    const p99Ms = member.figures.fsyncP99Ms ?? member.machine?.fsyncP99Ms;
    return typeof p99Ms === "number" ? [{ name: nameOf(member), p99Ms }] : [];
  });
  const releases = versions(members);
  const open = members.filter(({ figures }) => figures.openWithoutTls);
  const certificates = machines.flatMap(({ name, certificates: own }) =>
    own.map(({ file, expiresAt }) => ({ name: `${file} on ${name}`, atMs: Date.parse(expiresAt) })),
  );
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
    ...problemsOr(
      [
        ...machines
          .filter((machine) => !machine.syncs)
          .map(({ name }) =>
            fail(
              "disk",
              `fsync is disabled on ${name}: a power failure can lose acknowledged writes.`,
              "Remove --unsafe-no-fsync.",
            ),
          ),
        ...worstFirst(syncs, ({ p99Ms }) => p99Ms).map(({ name, p99Ms }) => judgeFsync(`on ${name}`, p99Ms)),
      ],
      untold("disk"),
    ),
    ...problemsOr(
      worstFirst(members, ({ figures }) => figures.databaseBytes).map(({ figures, ...member }) =>
        judgeSpace(
          `on ${nameOf(member)}`,
          figures.databaseBytes,
          figures.quotaBytes,
          figures.diskFreeBytes,
          deployment,
        ),
      ),
      untold("space"),
    ),
    ...quotas(overview),
    clock(members),
    ...ports(members, problems),
    ...problemsOr(
      [
        ...(open.length === 0
          ? []
          : [
              warn(
                "certificates",
                `Remote clients can connect to ${names(open)} without TLS.`,
                tlsAdvice(deployment),
              ),
            ]),
        ...sharedCas(members),
        ...judgeCertificates(certificates, nowMs),
      ],
      noCertificates,
    ),
    // Releases have different settings, so these are compared only when the versions agree.
    ...(releases.state === "ok" ? problemsOr(settings(members), releases) : [releases]),
    ...problemsOr(
      worstFirst(machines, ({ openFiles, openFilesMax }) => openFiles / openFilesMax).map(
        ({ name, openFiles, openFilesMax }) => judgeOpenFiles(name, openFiles, openFilesMax, deployment),
      ),
      untold("descriptors"),
    ),
    compaction(overview, deployment),
    judgeBackup(
      lastBackup === null ? undefined : { ...lastBackup, ageMs: nowMs - Date.parse(lastBackup.takenAt) },
      backupSchedule ?? undefined,
      deployment,
    ),
    ...examineEncryption(overview),
    ...issuers(members),
    ...conditionFindings(overview.conditions ?? []),
  ];
}
