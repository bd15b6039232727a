/** Checks of `keelson doctor` that are used for both running clusters and data directories. */
import { type ScheduleReport, scheduleRisk } from "../../../backup/health";
import { spareOf } from "../../../base/domain/majority";
import {
  bytesOf,
  countOf,
  millisecondsOf,
  percentOf,
  plural,
  spanOf,
  written,
} from "../../../base/text/format";
import { isFreezeAlarm, unfreezeAdvice } from "../../../base/domain/migration-freeze";
import {
  backupAdvice,
  compactionAdvice,
  type Deployment,
  freeSpaceAdvice,
  growAdvice,
  hasPods,
  oddSizeAdvice,
  replaceAdvice,
  settingName,
} from "../advice";
import { copyKind, isInDataDirectory } from "../last-backup";

/** "unknown" means that the check could not be made. */
export const findingStates = ["ok", "warn", "fail", "unknown"] as const;

export interface Finding {
  readonly check: string;
  readonly state: (typeof findingStates)[number];
  readonly text: string;
  readonly fix?: string;
  /** Marks a warning that is expected for a single local member. It is displayed as a hint. */
  readonly informational?: boolean;
}

/** The state under which a finding is displayed and counted. */
export function severityOf({ state, informational }: Finding): Finding["state"] | "info" {
  return informational === true ? "info" : state;
}

/** Such as "0 failures, 2 warnings". */
export function findingCounts(findings: readonly Finding[]): string {
  const count = (wanted: string): number => findings.filter((one) => severityOf(one) === wanted).length;
  return `${plural(count("fail"), "failure")}, ${plural(count("warn"), "warning")}`;
}

const bytes = (count: number): string => written(bytesOf(count));
const span = (ms: number): string => written(spanOf(ms));

export const ok = (check: string, text: string): Finding => ({ check, state: "ok", text });
export const unknown = (check: string, text: string): Finding => ({ check, state: "unknown", text });
export const warn = (check: string, text: string, fix: string): Finding => ({
  check,
  state: "warn",
  text,
  fix,
});
export const fail = (check: string, text: string, fix: string): Finding => ({
  check,
  state: "fail",
  text,
  fix,
});

/**
 * Returns the findings that are not "ok". If all are "ok", returns the first. For an empty list, returns `otherwise`.
 */
export function problemsOr(findings: readonly Finding[], otherwise: Finding): Finding[] {
  const problems = findings.filter(({ state }) => state !== "ok");
  return problems.length > 0 ? problems : [findings[0] ?? otherwise];
}

const dayMs = 86_400_000;
/** The limit that the manual requires of a disk. */
const fsyncWarningMs = 10;
const openFilesMin = 8_192;
const certificateWarningDays = 30;
/** The backup age that causes a warning: a day plus two hours, because a daily backup may run late. */
const backupAgeMsMax = 26 * 3_600_000;
export const fullShare = 0.8;
export const diskFreeBytesMin = 1024 ** 3;

export const clockFix = "Run chrony or systemd-timesyncd on every host.";

export function judgeFsync(where: string, p99Ms: number): Finding {
  const text = `The fsync latency ${where} is ${written(millisecondsOf(p99Ms))} (p99).`;
  return p99Ms < fsyncWarningMs
    ? ok("disk", text)
    : warn("disk", text, "Every write waits for an fsync. Use a dedicated local SSD.");
}

export function judgeSpace(
  where: string,
  databaseBytes: number,
  quotaBytes: number | null,
  freeBytes: number | null,
  deployment: Deployment,
): Finding {
  const quota = quotaBytes ? ` (${percentOf(databaseBytes / quotaBytes)} of its quota)` : "";
  const text = `The database ${where} uses ${bytes(databaseBytes)}${quota}${freeBytes === null ? "" : `; the disk has ${bytes(freeBytes)} free`}.`;
  if (freeBytes !== null && freeBytes < diskFreeBytesMin)
    return warn("space", text, "Free up space on the disk, or expand it.");
  const fitting = freeBytes === null ? undefined : fittingQuota(databaseBytes + freeBytes);
  const advice =
    fitting === undefined
      ? ""
      : ` The recommended maximum quota for this disk is ${bytes(fitting)} (${settingName(deployment, "quota-backend-bytes")}=${fitting}).`;
  if (quotaBytes && databaseBytes >= fullShare * quotaBytes) {
    return warn("space", text, freeSpaceAdvice(deployment) + advice);
  }
  if (quotaBytes && freeBytes !== null && quotaBytes > databaseBytes + freeBytes) {
    const fix = `The disk will be full before the quota is reached. Expand the disk, or lower ${settingName(deployment, "quota-backend-bytes")}.`;
    return warn("space", text, fix + advice);
  }
  return ok("space", text + advice);
}

/** An online restore needs three copies of the database: the running one, the staged one and the result. */
function fittingQuota(availableBytes: number): number {
  const unit = availableBytes >= 3 * 1024 ** 3 ? 1024 ** 3 : 1024 ** 2;
  return Math.floor(availableBytes / 3 / unit) * unit;
}

export function judgeOpenFiles(
  who: string,
  open: number | undefined,
  limit: number,
  deployment?: Deployment,
): Finding {
  const text =
    open === undefined
      ? `${who} can open ${countOf(limit)} files.`
      : `${who} uses ${countOf(open)} of ${countOf(limit)} file descriptors.`;
  if (limit >= openFilesMin && (open ?? 0) < fullShare * limit) return ok("descriptors", text);
  const where =
    deployment !== undefined && hasPods(deployment)
      ? "for the container runtime"
      : "in the systemd unit, or raise ulimit -n";
  return warn(
    "descriptors",
    text,
    `Each connection uses a file descriptor. Set LimitNOFILE=${Math.max(65_536, 2 * limit)} ${where}.`,
  );
}

export function judgeCertificates(
  all: readonly { readonly name: string; readonly atMs: number }[],
  nowMs: number,
): Finding[] {
  return [...new Map(all.map(({ name, atMs }) => [`${name} ${atMs}`, { name, atMs }])).values()]
    .sort((a, b) => a.atMs - b.atMs)
    .map(({ name, atMs }) => {
      const fix = name.startsWith("client certificate of ")
        ? "Reissue it with keelson credentials --client, and give it to the client."
        : "Renew the certificate, for example with keelson certs --renew. No restart is required.";
      if (atMs <= nowMs) return fail("certificates", `${name} expired ${span(nowMs - atMs)} ago.`, fix);
      if (atMs - nowMs < certificateWarningDays * dayMs)
        return warn("certificates", `${name} expires in ${span(atMs - nowMs)}.`, fix);
      return ok("certificates", `The next known expiry is in ${span(atMs - nowMs)}: ${name}.`);
    });
}

/** Rates the failure tolerance of a cluster, assuming that all voters are up. */
export function judgeVoters(voters: number, deployment: Deployment): Finding {
  const text =
    voters === 1
      ? "Single member: no redundancy."
      : `Can lose ${spareOf(voters, voters)} of ${voters} voting members.`;
  if (voters < 3) return warn("quorum", text, growAdvice(deployment, voters));
  const fix = oddSizeAdvice(deployment);
  return voters % 2 === 0
    ? warn(
        "quorum",
        text,
        `A cluster of ${voters} members tolerates no more failures than a cluster of ${voters - 1}. ${fix}`,
      )
    : ok("quorum", text);
}

/** The finding on redundancy for a single member that only its own machine can reach. */
export const singleMember: Finding = {
  ...warn(
    "quorum",
    "Single member on loopback: no redundancy.",
    "Run keelson demo to try a three-member cluster, or keelson init to set one up for production.",
  ),
  informational: true,
};

export const noAlarms = ok("alarms", "No active alarms.");
export const noCertificates = ok("certificates", "No certificates are in use.");
export const autoCompacting = ok("compaction", "Automatic compaction is enabled.");

/** `who` is the name of the alarm's member, or its id if it is not in the cluster. */
export function judgeAlarm(type: string, who: string, deployment: Deployment): Finding {
  if (isFreezeAlarm({ type, member: who.padStart(16, "0") }))
    return fail("alarms", "Frozen by a migration: writes are rejected.", unfreezeAdvice);
  const fix =
    type === "nospace"
      ? `${freeSpaceAdvice(deployment)} If the disk is full, free up space on it. The alarm then clears automatically. If a client raised the alarm or the member is down, run keelson ctl alarm disarm.`
      : `${replaceAdvice(deployment, who)} Then run keelson ctl alarm disarm.`;
  return fail("alarms", `A ${type.toUpperCase()} alarm is active for ${who}.`, fix);
}

/**
 * Checks that the history gets compacted. Used when auto-compaction is off or its setting is unknown. A cluster can be
 * healthy without auto-compaction, because a client such as Kubernetes may request compactions.
 */
export function judgeHistory(
  lead: string,
  revision: number,
  compacted: number | undefined,
  oldestAgeMs: number | undefined,
  deployment: Deployment,
): Finding {
  const fix = `${compactionAdvice(deployment)} By default, history is compacted only when the database reaches 80 % of its quota.`;
  if (compacted === undefined) return warn("compaction", `${lead}The history has never been compacted.`, fix);
  const text = `${lead}Compacted to revision ${compacted}${oldestAgeMs === undefined ? "" : ` (${span(oldestAgeMs)} old)`}; the current revision is ${revision}.`;
  return revision > compacted && (oldestAgeMs ?? 0) > 7 * dayMs
    ? warn("compaction", text, fix)
    : ok("compaction", text);
}

export function judgeBackup(
  last:
    { readonly ageMs: number; readonly place: string; readonly scheduled?: boolean | undefined } | undefined,
  schedule: ScheduleReport | undefined,
  deployment: Deployment,
): Finding {
  const text =
    last === undefined
      ? "No backup found."
      : `The latest ${copyKind(last)} is ${span(last.ageMs)} old, ${last.place}.`;
  const fix = "For the cause, see the console's Backups page and the leader's log.";
  const risk = schedule && scheduleRisk(schedule);
  if (risk !== undefined) return warn("backup", `${text} ${risk}`, fix);
  if (schedule?.checkUnfinished === true)
    return unknown("backup", `${text} The check of the backup destination has not finished.`);
  const isExposed = last !== undefined && isInDataDirectory(last);
  if (last !== undefined && !isExposed && (schedule !== undefined || last.ageMs <= backupAgeMsMax))
    return ok("backup", text);
  return warn(
    "backup",
    isExposed ? `${text} It is in the data directory, and would be lost with it.` : text,
    isExposed && copyKind(last) === "backup"
      ? "Use a destination on another disk, or an S3 bucket."
      : backupAdvice(deployment),
  );
}
