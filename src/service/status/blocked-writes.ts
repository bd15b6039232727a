/** Explains why a cluster that has a quorum and a leader does not accept writes. */
import { spanOf, written } from "../../base/text/format";
import type { Stall, StallCause } from "../../member/stall-detector";
import { isFreezeAlarm, unfreezeAdvice } from "../../base/domain/migration-freeze";
import { type Deployment, freeSpaceAdvice } from "../deployment/advice";
import { type JudgedAlarm, type JudgedMember, named, type Obstacle } from "./verdict-types";

const frozen: Obstacle = {
  cause: "frozen",
  word: "Frozen by a migration",
  sentence:
    "Writes are rejected because keelson migrate has frozen this cluster for a cut-over. The data is intact, but reads do not include writes to the target.",
  reasons: [unfreezeAdvice],
};

const migrating: Obstacle = {
  cause: "migration",
  word: "Migration in progress",
  sentence:
    "Read-only until cut-over. This cluster lags behind the source, so even linearizable reads may be stale.",
  reasons: [
    "Complete the migration. If its command was interrupted, run it again. If the source is lost, run: keelson migrate --release",
  ],
};

const stallTexts: Readonly<Record<StallCause, readonly [what: string, fix: string]>> = {
  "disk-full": [
    "has been waiting for disk space",
    "Free up space on that disk; the member will then catch up.",
  ],
  "log-sync": [
    "has been waiting for an fsync of its Raft log",
    "Check that member's disk and its kernel log.",
  ],
  restore: [
    "has been applying a restore",
    "Writes and linearizable reads resume when the restore completes. If it does not, check the member's log.",
  ],
  apply: [
    "has not applied any committed entries",
    "Check that member's log and disk, and run keelson top to look for large requests.",
  ],
  commit: [
    "is the leader but has not committed any entries",
    "Check the followers' disks, and the network between the members, including its MTU.",
  ],
};

type Stalled = JudgedMember & { readonly stall: Stall };

/** Describes the members on which writes make no progress. Undefined if there are none. */
export function stallOf(members: readonly JudgedMember[]): Obstacle | undefined {
  const [first, ...others] = members
    .filter((member): member is Stalled => member.stall !== undefined)
    // A leader that cannot commit may only be waiting for a stalled follower.
    .toSorted((a, b) => Number(a.stall.cause === "commit") - Number(b.stall.cause === "commit"));
  if (first === undefined) return undefined;
  const sentenceOf = (member: Stalled): string =>
    `${named([member])} ${stallTexts[member.stall.cause][0]} for ${written(spanOf(1_000 * member.stall.seconds))}.`;
  const { cause } = first.stall;
  return {
    cause: cause === "restore" || cause === "disk-full" ? cause : "stalled",
    word: cause === "restore" ? "Restore in progress" : "Writes stalled",
    sentence: sentenceOf(first),
    reasons: [stallTexts[cause][1], ...others.map(sentenceOf)],
  };
}

/** NOSPACE is raised for a full quota, for a full disk, or by a client. Each needs a different fix. */
function noSpace(alarmed: readonly JudgedMember[], deployment: Deployment, isStandby: boolean): Obstacle {
  const word = "Read-only";
  const full = alarmed.filter(({ isDiskFull }) => isDiskFull === true);
  if (full.length > 0) {
    const sentence = `The disk is full on ${named(full)}: writes are rejected.`;
    return {
      cause: "disk-full",
      word,
      sentence,
      reasons: ["Free up disk space; writes then resume automatically."],
    };
  }
  // A member that has not reported its disk state may have a full disk.
  const mayBeFull = alarmed.some(
    ({ isDiskFull, databaseBytes = 0, quotaBytes = Infinity }) =>
      isDiskFull === undefined || databaseBytes >= quotaBytes / 2,
  );
  if (mayBeFull) {
    return {
      cause: "quota",
      word,
      sentence: isStandby
        ? "The database is full: the standby cannot store its source's writes."
        : "The database is full: puts are rejected, but reads and deletes still work.",
      reasons: [`${freeSpaceAdvice(deployment, isStandby)} The alarm then clears automatically.`],
    };
  }
  return {
    cause: "alarm",
    word,
    sentence: "Puts are rejected because of a NOSPACE alarm, although all reachable members have free space.",
    reasons: ["If the alarm does not clear within a few seconds, run: keelson ctl alarm disarm"],
  };
}

/** Returns why no member accepts writes, or undefined. `members` are those that have reported their status. */
export function blockedWrites(
  members: readonly JudgedMember[],
  alarms: readonly JudgedAlarm[],
  isMigrationTarget: boolean,
  deployment: Deployment,
  isStandby: boolean,
): Obstacle | undefined {
  if (alarms.some(isFreezeAlarm)) return frozen;
  const raised = alarms.filter(({ type }) => type === "nospace");
  // This comes before the migration, which cannot continue without space.
  if (raised.length > 0)
    return noSpace(
      members.filter(({ id }) => raised.some(({ member }) => member === id)),
      deployment,
      isStandby,
    );
  if (isMigrationTarget) return migrating;
  const voters = members.filter(({ learner }) => !learner);
  const isStalled =
    voters.every(({ stall }) => stall !== undefined) || voters.some(({ stall }) => stall?.cause === "commit");
  return isStalled ? stallOf(voters) : undefined;
}
