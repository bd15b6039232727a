/** The conditions that follow from the figures of all members. */
import {
  type Condition,
  critical,
  failed,
  notChecked,
  verified,
  warning,
} from "../../../base/domain/condition";
import { type ConditionName, conditionTable } from "../../../base/domain/condition-table";
import { millisecondsOf, written } from "../../../base/text/format";
import { type Deployment, tlsAdvice } from "../../deployment/advice";
import { isFresh } from "../member-state";
import type { MemberReport as Member, ReportFacts } from "../report";
import { type JudgedMember, named } from "../verdict-types";
import { examineEncryption } from "./encryption";
import { problemsOr } from "./list";
import {
  autoCompacting,
  judgeBackup,
  judgeCertificates,
  judgeFsyncs,
  judgeHistory,
  judgeOpenFiles,
  judgeSpace,
  noCertificates,
  retainingStandby,
  uncompactedSinceRestore,
} from "./rules";

export type Answering = Member & { readonly figures: NonNullable<Member["figures"]> };
export const nameOf = ({ name, id }: Pick<Member, "name" | "id">): string => name || id;
export const names = (members: readonly Member[]): string => members.map(nameOf).join(", ");
const untold = (check: ConditionName): Condition =>
  notChecked(check, "No member has reported data for this check.");
const worstFirst = <Item>(items: readonly Item[], badness: (item: Item) => number): Item[] =>
  items.toSorted((a, b) => badness(b) - badness(a));

export const answeringIn = ({ members }: ReportFacts): Answering[] =>
  members.filter((member): member is Answering => member.figures !== null);

export function measuredConditions(facts: ReportFacts, isCompactedByRestore = false): Condition[] {
  const { lastBackup, backupSchedule, deployment } = facts;
  const [members, nowMs] = [answeringIn(facts), Date.parse(facts.time)];
  const last = lastBackup && { ...lastBackup, ageMs: nowMs - Date.parse(lastBackup.takenAt) };
  const sizes = worstFirst(members, ({ figures }) => figures.databaseBytes).map((member) =>
    judgeSpace(nameOf(member), member.figures, deployment, facts.standby !== undefined),
  );
  return [
    ...disk(members),
    ...problemsOr(sizes, untold("space")),
    ...quotas(facts),
    clock(members),
    ...certificates(members, nowMs, deployment),
    ...descriptors(members, deployment),
    compaction(facts, deployment, isCompactedByRestore),
    judgeBackup(last ?? undefined, backupSchedule ?? undefined, deployment),
    ...examineEncryption(facts),
  ];
}

/** Fails if only some members accept client certificates. The others would reject a user who has no password. */
export function authDifferences(all: readonly JudgedMember[]): Condition {
  const members = all.filter(isFresh);
  const lacking = members.filter(({ acceptsCertificates }) => acceptsCertificates === false);
  if (lacking.length === 0 || !members.some(({ acceptsCertificates }) => acceptsCertificates))
    return verified("authentication", "The members agree on certificate authentication.");
  const text = `Certificate authentication fails on ${named(lacking)}`;
  const summary = `${text}: set --client-cert-auth as on the other members.`;
  return { ...failed("authentication", `${text}.`), summary };
}

/**
 * Fails if only some members run with `--peers`. A member without it cannot be repaired, and disables all repair while
 * it is the leader. If no member has the flag, managed mode was disabled on purpose.
 */
export function unmanagedMembers(all: readonly JudgedMember[]): Condition[] {
  const members = all.filter(isFresh);
  const lacking = members.filter(({ waiting }) => waiting === undefined);
  if (lacking.length === 0 || lacking.length === members.length) return [];
  const remedy = `Restart ${named(lacking)} with --peers to enable automatic repair and scaling.`;
  return [failed("shared-settings", `Managed mode is not active on ${named(lacking)}.`, remedy)];
}

function machinesOf(members: readonly Answering[]) {
  return members.flatMap((member) =>
    member.machine === undefined ? [] : [{ ...member.machine, name: nameOf(member) }],
  );
}

/** The problems, or else the first finding. A check does not pass while a member's host details are missing. */
function hostFindings(
  check: ConditionName,
  members: readonly Answering[],
  findings: readonly Condition[],
  otherwise = untold(check),
): Condition[] {
  const missing = members.filter(({ machine }) => machine === undefined);
  const found = problemsOr(findings, otherwise);
  if (missing.length === 0 || found[0]!.state !== "verified") return found;
  return [notChecked(check, `There is no recent data from ${names(missing)}.`)];
}

function disk(members: readonly Answering[]): Condition[] {
  const syncs = members.flatMap((member) => {
    const p99Ms = member.figures.fsyncP99Ms ?? member.machine?.fsyncP99Ms;
    return typeof p99Ms === "number" ? [{ name: nameOf(member), p99Ms }] : [];
  });
  const unsafe = machinesOf(members).filter((machine) => !machine.syncs);
  return hostFindings("disk", members, [
    ...unsafe.map(({ name }) => {
      const text = `fsync is disabled on ${name}: a power failure can lose acknowledged writes.`;
      return { ...critical("disk", text, "Remove --unsafe-no-fsync."), advisory: true };
    }),
    ...judgeFsyncs(worstFirst(syncs, ({ p99Ms }) => p99Ms)),
  ]);
}

function certificates(members: readonly Answering[], nowMs: number, deployment: Deployment): Condition[] {
  const open = members.filter(({ figures }) => figures.openWithoutTls);
  const exposure = `Remote clients can connect to ${names(open)} without TLS.`;
  const ends = machinesOf(members).flatMap(({ name, certificates: own }) =>
    own.map((one) => ({
      file: `${one.file} on ${name}`,
      atMs: Date.parse(one.expiresAt),
      ofClient: one.ofClient,
    })),
  );
  const findings = [
    ...(open.length === 0 ? [] : [warning("certificates", exposure, tlsAdvice(deployment))]),
    ...sharedCas(members),
    ...judgeCertificates(ends, nowMs),
  ];
  return hostFindings("certificates", members, findings, noCertificates);
}

function descriptors(members: readonly Answering[], deployment: Deployment): Condition[] {
  const findings = worstFirst(
    machinesOf(members),
    ({ openFiles, openFilesMax }) => openFiles / openFilesMax,
  ).map(({ name, openFiles, openFilesMax }) => judgeOpenFiles(name, openFiles, openFilesMax, deployment));
  return hostFindings("descriptors", members, findings);
}

function clock(members: readonly Answering[]): Condition {
  if (members.length < 2) return notChecked("clock", "No other member is available for a clock comparison.");
  const sorted = worstFirst(members, ({ figures }) => figures.clockAheadMs);
  const [first, last] = [sorted[0]!, sorted.at(-1)!];
  const apartMs = first.figures.clockAheadMs - last.figures.clockAheadMs;
  if (apartMs < conditionTable.clock.levels.skewWarningMs)
    return verified("clock", "The members' clocks are synchronized.");
  return warning(
    "clock",
    `The clock on ${nameOf(first)} is ${written(millisecondsOf(apartMs))} ahead of ${nameOf(last)}.`,
  );
}

function sharedCas(members: readonly Answering[]): Condition[] {
  const affected = members.filter(({ machine }) => machine?.sharedCa !== undefined);
  return [...Map.groupBy(affected, ({ machine }) => machine!.sharedCa!.risk)].map(([risk, group]) =>
    warning("certificates", `${names(group)}: ${risk}`, group[0]!.machine!.sharedCa!.fix),
  );
}

function compaction(
  { members, revision, compactedRevision, compactedAt, time, standby }: ReportFacts,
  deployment: Deployment,
  isCompactedByRestore: boolean,
): Condition {
  const off = members.filter(({ machine }) => machine?.autoCompaction === false);
  const on = members.filter(({ machine }) => machine?.autoCompaction === true);
  if (off.length === 0) return on.length === 0 ? untold("compaction") : autoCompacting;
  if (on.length > 0) return warning("compaction", `Automatic compaction is disabled on ${names(off)}.`);
  if (standby !== undefined) return retainingStandby;
  const lead = "Automatic compaction is disabled. ";
  if (isCompactedByRestore) return uncompactedSinceRestore(lead, deployment);
  const ageMs = compactedAt === null ? undefined : Date.parse(time) - Date.parse(compactedAt);
  return judgeHistory(
    lead,
    Number(revision),
    compactedRevision === null ? undefined : Number(compactedRevision),
    ageMs,
    deployment,
  );
}

/** Only root gets the state of quotas. */
function quotas({ quotas: found }: ReportFacts): Condition[] {
  if (found === undefined) return [];
  return problemsOr(
    found.map(({ text }) => warning("quotas", `${text}.`)),
    verified("quotas", "No prefix or user is near its quota."),
  );
}
