/**
 * The conditions that follow from the figures of all members. They need only fields that earlier releases report too,
 * so they also cover older members, and `keelson doctor` derives them itself from the report of an older server.
 */
import { scheduleRisk } from "../../../backup/health";
import { millisecondsOf, written } from "../../../base/text/format";
import { type Deployment, tlsAdvice } from "../advice";
import { examineEncryption } from "../doctor/encryption";
import {
  autoCompacting,
  clockFix,
  diskFreeBytesMin,
  fail,
  type Finding,
  fullShare,
  judgeBackup,
  judgeCertificates,
  judgeFsync,
  judgeHistory,
  judgeOpenFiles,
  judgeSpace,
  noCertificates,
  ok,
  problemsOr,
  unknown,
  warn,
} from "../doctor/findings";
import { isFresh } from "../member-state";
import type { MemberReport as Member, ReportFacts } from "../report";
import { type JudgedMember, named } from "../verdict-types";
import type { ClusterCondition } from "./list";

/** A problem changes the verdict only if it has a `risk`, which is the verdict's sentence. Others are warnings. */
type Measured = Finding & { readonly risk?: string | undefined };

const skewWarningMs = 500;

export type Answering = Member & { readonly figures: NonNullable<Member["figures"]> };
export const nameOf = ({ name, id }: Pick<Member, "name" | "id">): string => name || id;
export const names = (members: readonly Member[]): string => members.map(nameOf).join(", ");
const untold = (check: string): Finding => unknown(check, "No member has reported data for this check.");
const worstFirst = <Item>(items: readonly Item[], badness: (item: Item) => number): Item[] =>
  items.toSorted((a, b) => badness(b) - badness(a));

export function measuredConditions(facts: ReportFacts): ClusterCondition[] {
  const { deployment = facts.managed === undefined ? "static" : "managed", time } = facts;
  const members = facts.members.filter((member): member is Answering => member.figures !== null);
  return [
    ...disk(members),
    ...space(members, deployment),
    ...quotas(facts),
    clock(members),
    ...certificates(members, Date.parse(time), deployment),
    ...descriptors(members, deployment),
    compaction(facts, deployment),
    backup(facts, deployment),
    ...encryption(facts),
  ].map((finding) => conditionOf(finding, time));
}

function conditionOf({ check: name, state, text, fix, risk }: Measured, time: string): ClusterCondition {
  if (state === "ok") return { name, state: "verified", text, verifiedAt: time };
  if (state === "unknown") return { name, state: "not-checked", text };
  return {
    name,
    state: "failed",
    text,
    ...(fix !== undefined && { remedy: fix }),
    ...(risk === undefined ? { advisory: true } : { summary: risk }),
    ...(state === "fail" && { critical: true }),
  };
}

/** Fails if only some members accept client certificates. The others would reject a user who has no password. */
export function authDifferences(all: readonly JudgedMember[], nowMs: number): ClusterCondition {
  const [name, time] = ["authentication", new Date(nowMs).toISOString()];
  const members = all.filter(isFresh);
  const lacking = members.filter(({ acceptsCertificates }) => acceptsCertificates === false);
  if (lacking.length === 0 || !members.some(({ acceptsCertificates }) => acceptsCertificates))
    return conditionOf(ok(name, "The members agree on certificate authentication."), time);
  const text = `Certificate authentication fails on ${named(lacking)}`;
  const setting = "--client-cert-auth as on the other members.";
  return conditionOf({ ...warn(name, `${text}.`, `Set ${setting}`), risk: `${text}: set ${setting}` }, time);
}

function machinesOf(members: readonly Answering[]) {
  return members.flatMap((member) =>
    member.machine === undefined ? [] : [{ ...member.machine, name: nameOf(member) }],
  );
}

/** The problems, or else the first finding. A check does not pass while a member's host details are missing. */
function hostFindings(
  check: string,
  members: readonly Answering[],
  findings: readonly Finding[],
  otherwise = untold(check),
): Finding[] {
  const missing = members.filter(({ machine }) => machine === undefined);
  const found = problemsOr(findings, otherwise);
  if (missing.length === 0 || found[0]!.state !== "ok") return found;
  return [unknown(check, `There is no recent data from ${names(missing)}.`)];
}

function disk(members: readonly Answering[]): Finding[] {
  const syncs = members.flatMap((member) => {
    const p99Ms = member.figures.fsyncP99Ms ?? member.machine?.fsyncP99Ms;
    return typeof p99Ms === "number" ? [{ name: nameOf(member), p99Ms }] : [];
  });
  const unsafe = machinesOf(members).filter((machine) => !machine.syncs);
  return hostFindings("disk", members, [
    ...unsafe.map(({ name }) =>
      fail(
        "disk",
        `fsync is disabled on ${name}: a power failure can lose acknowledged writes.`,
        "Remove --unsafe-no-fsync.",
      ),
    ),
    ...worstFirst(syncs, ({ p99Ms }) => p99Ms).map(({ name, p99Ms }) => judgeFsync(`on ${name}`, p99Ms)),
  ]);
}

function space(members: readonly Answering[], deployment: Deployment): Measured[] {
  const findings = worstFirst(members, ({ figures }) => figures.databaseBytes).map((member) => {
    const { databaseBytes, quotaBytes, diskFreeBytes } = member.figures;
    const who = nameOf(member);
    const risks: string[] = [];
    if ((diskFreeBytes ?? Infinity) < diskFreeBytesMin)
      risks.push(`${who} has less than 1 GiB of free disk space.`);
    if (quotaBytes && databaseBytes >= fullShare * quotaBytes)
      risks.push(
        `${who} is using ${Math.floor((databaseBytes / quotaBytes) * 100)} % of its database quota.`,
      );
    const finding = judgeSpace(`on ${who}`, databaseBytes, quotaBytes, diskFreeBytes, deployment);
    return { ...finding, risk: risks.join(" ") || undefined };
  });
  return problemsOr(findings, untold("space"));
}

function certificates(members: readonly Answering[], nowMs: number, deployment: Deployment): Measured[] {
  const open = members.filter(({ figures }) => figures.openWithoutTls);
  const exposure = `Remote clients can connect to ${names(open)} without TLS.`;
  const ends = machinesOf(members).flatMap(({ name, certificates: own }) =>
    own.map(({ file, expiresAt }) => ({ name: `${file} on ${name}`, atMs: Date.parse(expiresAt) })),
  );
  const findings = [
    ...(open.length === 0 ? [] : [warn("certificates", exposure, tlsAdvice(deployment))]),
    ...sharedCas(members),
    // The expiry of a client's certificate affects only that client.
    ...judgeCertificates(ends, nowMs).map((one) =>
      one.state === "fail" && !one.text.startsWith("client certificate of ")
        ? { ...one, risk: one.text }
        : one,
    ),
  ];
  return hostFindings("certificates", members, findings, noCertificates);
}

function descriptors(members: readonly Answering[], deployment: Deployment): Finding[] {
  const findings = worstFirst(
    machinesOf(members),
    ({ openFiles, openFilesMax }) => openFiles / openFilesMax,
  ).map(({ name, openFiles, openFilesMax }) => judgeOpenFiles(name, openFiles, openFilesMax, deployment));
  return hostFindings("descriptors", members, findings);
}

function backup({ lastBackup, backupSchedule, time }: ReportFacts, deployment: Deployment): Measured {
  const last = lastBackup && { ...lastBackup, ageMs: Date.parse(time) - Date.parse(lastBackup.takenAt) };
  const risk = backupSchedule ? scheduleRisk(backupSchedule) : undefined;
  return { ...judgeBackup(last ?? undefined, backupSchedule ?? undefined, deployment), risk };
}

/** A member that cannot use its master key keeps serving, but cannot restart. */
function encryption(facts: ReportFacts): Measured[] {
  const isKeyUnusable = ({ text }: Finding): boolean =>
    facts.members.some((member) => text.startsWith(`${nameOf(member)}: master key`));
  return examineEncryption(facts).map((one) => (isKeyUnusable(one) ? { ...one, risk: one.text } : one));
}

function clock(members: readonly Answering[]): Finding {
  if (members.length < 2) return unknown("clock", "No other member is available for a clock comparison.");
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

function sharedCas(members: readonly Answering[]): Finding[] {
  const affected = members.filter(({ machine }) => machine?.sharedCa !== undefined);
  return [...Map.groupBy(affected, ({ machine }) => machine!.sharedCa!.risk)].map(([risk, group]) =>
    warn("certificates", `${names(group)}: ${risk}`, group[0]!.machine!.sharedCa!.fix),
  );
}

function compaction(
  { members, revision, compactedRevision, compactedAt, time }: ReportFacts,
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
function quotas({ quotas: found }: ReportFacts): Finding[] {
  if (found === undefined) return [];
  const fix = "Reduce the usage, or raise the limit in the setup file or with keelson quota set.";
  return problemsOr(
    found.map(({ text }) => warn("quotas", `${text}.`, fix)),
    ok("quotas", "No prefix or user is near its quota."),
  );
}
