/** What a standby says about its source. The leader stores that in the record, so every member can report it. */
import { type Condition, notChecked, verified, warning } from "../../base/domain/condition";
import { conditionTable } from "../../base/domain/condition-table";
import { bytesOf, written } from "../../base/text/format";
import type { SourceReport } from "../../state/standby/record";

const { quotaWarningShare, reportAgeSecondsMax } = conditionTable["standby-source"].levels;

/** REST returns this. */
export interface SourceFacts {
  readonly checkedAt: string;
  readonly software: "etcd" | "keelson";
  /** For Keelson, the version of etcd that it is compatible with. */
  readonly version: string;
  /** Absent if the source has no leader. */
  readonly leader?: string;
  readonly alarms: string[];
  readonly databaseBytes: number;
  readonly databaseBytesInUse: number;
  /** 0 if the quota is disabled, and absent if it is unknown. */
  readonly quotaBytes?: number;
  readonly unknownEndpoints: string[];
}

export function sourceFactsOf(report: SourceReport): SourceFacts {
  const { version, leader, alarms, quotaBytes, unknownEndpoints } = report;
  return {
    checkedAt: new Date(report.atMs).toISOString(),
    software: report.isKeelson ? "keelson" : "etcd",
    version,
    ...(leader !== undefined && { leader }),
    alarms: [...alarms],
    databaseBytes: report.sizeBytes,
    databaseBytesInUse: report.usedBytes,
    ...(quotaBytes !== undefined && { quotaBytes: Math.max(0, quotaBytes) }),
    unknownEndpoints: [...unknownEndpoints],
  };
}

/** Its problems are only warnings, because the standby itself works. */
export function sourceCondition(report: SourceReport | undefined, nowMs: number): Condition {
  if (report === undefined || nowMs - report.atMs > 1_000 * reportAgeSecondsMax)
    return notChecked("standby-source", "The source has not reported its status recently.");
  const problems = problemsOf(report);
  if (problems.length > 0) {
    const joined = (part: keyof Problem) => problems.map((problem) => problem[part]).join(" ");
    return warning("standby-source", joined("text"), joined("remedy"));
  }
  const quota = report.quotaBytes === undefined ? " Its quota is unknown." : "";
  const ageMs = Math.max(0, nowMs - report.atMs);
  return verified("standby-source", `The source has a leader and no alarms.${quota}`, ageMs);
}

interface Problem {
  readonly text: string;
  readonly remedy: string;
}

function problemsOf(report: SourceReport): Problem[] {
  const { leader, alarms, sizeBytes, quotaBytes = -1, unknownEndpoints } = report;
  const problems: Problem[] = [];
  const freeSpace = "Compact and defragment the source, or raise its --quota-backend-bytes";
  if (alarms.includes("CORRUPT"))
    problems.push({
      text: "The source has a CORRUPT alarm.",
      remedy: "Replace its corrupt member, and disarm the alarm.",
    });
  if (alarms.includes("NOSPACE"))
    problems.push({
      text: "The source has a NOSPACE alarm, and rejects writes.",
      remedy: `${freeSpace}, and then disarm the alarm.`,
    });
  else if (quotaBytes > 0 && sizeBytes >= quotaWarningShare * quotaBytes)
    problems.push({
      text: `The source's database has ${written(bytesOf(sizeBytes))}, and its quota is ${written(bytesOf(quotaBytes))}.`,
      remedy: `${freeSpace}.`,
    });
  if (leader === undefined)
    problems.push({ text: "The source has no leader.", remedy: "Check the source's members." });
  if (unknownEndpoints.length > 0)
    problems.push({
      text: `No member of the source advertises or responds at ${unknownEndpoints.join(", ")}.`,
      remedy: "Set --standby-of to the source's current members.",
    });
  return problems;
}
