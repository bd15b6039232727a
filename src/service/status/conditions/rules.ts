/** The checks that are used for both running clusters and data directories. */
import { type ScheduleReport, scheduleRisk } from "../../../backup/health";
import {
  type Condition,
  critical,
  failed,
  notChecked,
  verified,
  warning,
} from "../../../base/domain/condition";
import { conditionTable } from "../../../base/domain/condition-table";
import { spareOf } from "../../../base/domain/majority";
import { dayMs, hourMs } from "../../../base/text/duration";
import {
  bytesOf,
  countOf,
  listOf,
  millisecondsOf,
  percentOf,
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
} from "../../deployment/advice";
import { type BackupPlace, copyKind } from "../../snapshots/last-backup";
import type { Figures } from "../report";

const { backup, certificates, compaction, descriptors, disk, space } = conditionTable;
const bytes = (count: number): string => written(bytesOf(count));
const span = (ms: number): string => written(spanOf(ms));

export function judgeFsync(where: string, p99Ms: number): Condition {
  const text = `The fsync latency ${where} is ${written(millisecondsOf(p99Ms))} (p99).`;
  return p99Ms < disk.levels.fsyncWarningMs ? verified("disk", text) : warning("disk", text);
}

/** Slow disks often have a common cause, so they share one sentence. */
export function judgeFsyncs(
  members: readonly { readonly name: string; readonly p99Ms: number }[],
): Condition[] {
  const slow = members.filter(({ p99Ms }) => p99Ms >= disk.levels.fsyncWarningMs);
  if (slow.length < 2) return members.map(({ name, p99Ms }) => judgeFsync(`on ${name}`, p99Ms));
  const latencies = slow.map(({ name, p99Ms }) => `${written(millisecondsOf(p99Ms))} on ${name}`);
  return [warning("disk", `The fsync latency (p99) is ${listOf(latencies)}.`)];
}

type Sizes = Pick<Figures, "databaseBytes" | "quotaBytes" | "diskFreeBytes" | "diskFreeShare">;

/** `who` is the member's name, or undefined for a stopped member's directory. */
export function judgeSpace(
  who: string | undefined,
  sizes: Sizes,
  deployment: Deployment,
  isStandby = false,
): Condition {
  const { databaseBytes, quotaBytes, diskFreeBytes: freeBytes, diskFreeShare = 1 } = sizes;
  const { quotaWarningShare, freeWarningBytes, freeCriticalShare } = space.levels;
  const share = quotaBytes ? databaseBytes / quotaBytes : 0;
  const quota = quotaBytes ? ` (${percentOf(share)} of its quota)` : "";
  const text = `The database ${who === undefined ? "in this directory" : `on ${who}`} uses ${bytes(databaseBytes)}${quota}${freeBytes === null ? "" : `; the disk has ${bytes(freeBytes)} free`}.`;
  const setting = settingName(deployment, "quota-backend-bytes");
  const fitting = freeBytes === null ? undefined : fittingQuota(databaseBytes + freeBytes);
  const advice =
    fitting === undefined
      ? ""
      : ` The recommended maximum quota for this disk is ${bytes(fitting)} (${setting}=${fitting}).`;
  const isShort = (freeBytes ?? Infinity) < freeWarningBytes;
  const risks = [
    ...(isShort ? [`${who} has less than ${freeWarningBytes / 1024 ** 3} GiB of free disk space.`] : []),
    ...(share >= quotaWarningShare
      ? [`${who} is using ${Math.floor(100 * share)} % of its database quota.`]
      : []),
  ];
  if (risks.length > 0)
    return {
      ...failed("space", text, isShort ? undefined : freeSpaceAdvice(deployment, isStandby) + advice),
      summary: risks.join(" "),
    };
  if (quotaBytes && freeBytes !== null && quotaBytes > databaseBytes + freeBytes) {
    const fix = `The disk will be full before the quota is reached. Expand the disk, or lower ${setting}.`;
    return warning("space", text, fix + advice);
  }
  return diskFreeShare < freeCriticalShare
    ? warning("space", `${text} Only ${percentOf(diskFreeShare)} of the disk with its data or log is free.`)
    : verified("space", text + advice);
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
): Condition {
  const text =
    open === undefined
      ? `${who} can open ${countOf(limit)} files.`
      : `${who} uses ${countOf(open)} of ${countOf(limit)} file descriptors.`;
  const { limitMin, usedWarningShare } = descriptors.levels;
  if (limit >= limitMin && (open ?? 0) < usedWarningShare * limit) return verified("descriptors", text);
  const where =
    deployment !== undefined && hasPods(deployment)
      ? "for the container runtime"
      : "in the systemd unit, or raise ulimit -n";
  return warning(
    "descriptors",
    text,
    `Each connection uses a file descriptor. Set LimitNOFILE=${Math.max(65_536, 2 * limit)} ${where}.`,
  );
}

interface Expiry {
  readonly file: string;
  readonly atMs: number;
  readonly ofClient?: boolean;
}

export function judgeCertificates(all: readonly Expiry[], nowMs: number): Condition[] {
  const name = "certificates";
  return [...new Map(all.map((one) => [`${one.file} ${one.atMs}`, one])).values()]
    .sort((a, b) => a.atMs - b.atMs)
    .map((one) => {
      const leftMs = one.atMs - nowMs;
      if (leftMs >= certificates.levels.warningDays * dayMs)
        return verified(name, `The next known expiry is in ${span(leftMs)}: ${one.file}.`);
      const fix = one.ofClient
        ? "Reissue it with keelson credentials --client, and give it to the client."
        : undefined;
      if (leftMs > 0) return warning(name, `${one.file} expires in ${span(leftMs)}.`, fix);
      const text = `${one.file} expired ${span(-leftMs)} ago.`;
      // The expiry of a client's certificate affects only that client.
      return { ...critical(name, text, fix), ...(one.ofClient ? { advisory: true } : { summary: text }) };
    });
}

/** Rates the failure tolerance of a cluster, assuming that all voters are up. */
export function judgeVoters(voters: number, deployment: Deployment): Condition {
  const text =
    voters === 1
      ? "Single member: no redundancy."
      : `Can lose ${spareOf(voters, voters)} of ${voters} voting members.`;
  if (voters < 3) return failed("quorum", text, growAdvice(deployment, voters));
  const fix = oddSizeAdvice(deployment);
  return voters % 2 === 0
    ? warning(
        "quorum",
        text,
        `A cluster of ${voters} members tolerates no more failures than a cluster of ${voters - 1}. ${fix}`,
      )
    : verified("quorum", text);
}

export const noAlarms = verified("alarms", "No active alarms.");
export const noCertificates = verified("certificates", "No certificates are in use.");
export const autoCompacting = verified("compaction", "Automatic compaction is enabled.");
/** A retention period would discard the history that a standby is for. The condition `space` watches its size. */
export const retainingStandby = verified(
  "compaction",
  "A standby needs no automatic compaction, because it retains its source's history.",
);

/** `who` is the name of the alarm's member, or its id if it is not in the cluster. */
export function judgeAlarm(type: string, who: string, deployment: Deployment, isStandby: boolean): Condition {
  if (isFreezeAlarm({ type, member: who.padStart(16, "0") }))
    return critical("alarms", "Frozen by a migration: writes are rejected.", unfreezeAdvice);
  const fix =
    type === "nospace"
      ? `${freeSpaceAdvice(deployment, isStandby)} If the disk is full, free up space on it. The alarm then clears automatically. If a client raised the alarm or the member is down, run keelson ctl alarm disarm.`
      : `${replaceAdvice(deployment, who)} Then run keelson ctl alarm disarm.`;
  return critical("alarms", `A ${type.toUpperCase()} alarm is active for ${who}.`, fix);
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
): Condition {
  const fix = historyFix(deployment);
  if (compacted === undefined)
    return warning("compaction", `${lead}The history has never been compacted.`, fix);
  const text = `${lead}Compacted to revision ${compacted}${oldestAgeMs === undefined ? "" : ` (${span(oldestAgeMs)} old)`}; the current revision is ${revision}.`;
  return revision > compacted && (oldestAgeMs ?? 0) > compaction.levels.ageWarningDays * dayMs
    ? warning("compaction", text, fix)
    : verified("compaction", text);
}

function historyFix(deployment: Deployment): string {
  return `${compactionAdvice(deployment)} By default, history is compacted only when the database reaches 80 % of its quota.`;
}

/** A restore discards the history, which is no evidence that a client compacts it regularly. */
export function uncompactedSinceRestore(lead: string, deployment: Deployment): Condition {
  const text = `${lead}The history has not been compacted since the last restore.`;
  return warning("compaction", text, historyFix(deployment));
}

export function judgeBackup(
  last: (BackupPlace & { readonly ageMs: number }) | undefined,
  schedule: ScheduleReport | undefined,
  deployment: Deployment,
): Condition {
  const text =
    last === undefined
      ? "No backup found."
      : `The latest ${copyKind(last)} is ${span(last.ageMs)} old, ${last.place}.`;
  const risk = schedule && scheduleRisk(schedule);
  const remedy = schedule?.paused === true ? "Run keelson backup status for how to resume them." : undefined;
  if (risk !== undefined) return { ...failed("backup", `${text} ${risk}`, remedy), summary: risk };
  if (schedule?.checkUnfinished === true)
    return notChecked("backup", `${text} The check of the backup destination has not finished.`);
  const isExposed = last?.inDataDirectory === true;
  if (
    last !== undefined &&
    !isExposed &&
    (schedule !== undefined || last.ageMs <= backup.levels.ageWarningHours * hourMs)
  )
    return verified("backup", text);
  return warning(
    "backup",
    isExposed ? `${text} It is in the data directory, and would be lost with it.` : text,
    isExposed && copyKind(last) === "backup"
      ? "Use a destination on another disk, or an S3 bucket."
      : backupAdvice(deployment),
  );
}
