/**
 * Sums up the state of the cluster in one word and one sentence. The result depends only on the members' status reports
 * and the other arguments. A report that is older than three seconds counts as missing.
 */
import { fullSight, type Sight } from "./activity/sight";
import { type Pace, type Slowness, slownessOf } from "./slowness";

export const verdictKinds = [
  "healthy",
  "slow",
  "at-risk",
  "degraded",
  "read-only",
  "no-quorum",
  "isolated",
  "corrupt",
  "unknown",
] as const;
export type VerdictKind = (typeof verdictKinds)[number];

export interface Verdict {
  readonly kind: VerdictKind;
  /** The state in one or two words, such as "Healthy". */
  readonly word: string;
  /** A one-sentence summary, such as "Can lose 1 of 3." */
  readonly sentence: string;
  /** What the operator should take care of, most urgent first. */
  readonly reasons: readonly string[];
  /**
   * The likeliest cause of slowness. Set for the verdict "slow", and for "degraded" if the cluster is also
   * slow.
   */
  readonly slowness?: Slowness;
}

/** What the verdict needs to know about one member. A value is undefined if the member has not reported it. */
export interface JudgedMember {
  readonly id: string;
  readonly name: string;
  readonly learner: boolean;
  /** The age of the member's latest status report. Undefined if the member has never answered. */
  readonly ageMs: number | undefined;
  /** How long the member has been failing to answer status polls. Undefined unless the latest poll failed. */
  readonly silentMs: number | undefined;
  readonly leader?: string | undefined;
  readonly term?: number | undefined;
  /** The age of the oldest committed entry that the member has not applied yet. */
  readonly lagMs?: number | undefined;
  readonly diskFreeBytes?: number | undefined;
  readonly databaseBytes?: number | undefined;
  readonly quotaBytes?: number | undefined;
  readonly pace?: Pace | undefined;
}

interface Judged {
  /** The id of the member that makes the verdict. */
  readonly self: string;
  readonly members: readonly JudgedMember[];
  readonly backupOverdue?: boolean | undefined;
  readonly alarms: readonly { readonly type: string; readonly member: string }[];
}

/** A member's status report counts as missing if it is older than this. */
export const freshMs = 3_000;
/** If a voter is further behind than this, the cluster counts as degraded. */
export const lagWarningMs = 5_000;
const diskFreeWarningBytes = 1024 ** 3;
const quotaWarningShare = 0.8;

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
  return { kind, word: words[kind], sentence, reasons };
}

const isFresh = ({ ageMs }: JudgedMember): boolean => ageMs !== undefined && ageMs <= freshMs;

function named(members: readonly JudgedMember[]): string {
  const names = members.map(({ name, id }) => name || id);
  return names.length < 2 ? names.join("") : `${names.slice(0, -1).join(", ")} and ${names.at(-1)!}`;
}

/** Returns "1 voter" or "3 voters". */
function counted(count: number, noun: string): string {
  return `${count} ${noun}${count === 1 ? "" : "s"}`;
}

/**
 * Returns the cluster's health. A learner that has never started is listed in `reasons`, but does not affect
 * `kind`.
 */
export function judge({ members, ...cluster }: Judged, sight: Sight = fullSight): Verdict {
  const awaited = members.filter(({ learner, name }) => learner && name === "");
  const started = members.filter((member) => !awaited.includes(member));
  const found = withSpeed(
    judgeStarted({ ...cluster, members: started }),
    slownessOf(started.filter(isFresh), sight),
  );
  if (awaited.length === 0) return found;
  const sentence =
    awaited.length === 1
      ? "A learner that was added has not been started yet."
      : `${awaited.length} learners that were added have not been started yet.`;
  return { ...found, reasons: [...found.reasons, sentence] };
}

/** If the cluster is slow, "healthy" and "at-risk" become "slow", and "degraded" gets one more reason. */
function withSpeed(found: Verdict, [slowness, ...further]: readonly Slowness[]): Verdict {
  if (slowness === undefined) return found;
  if (found.kind === "degraded")
    return { ...found, slowness, reasons: [...found.reasons, slowness.sentence] };
  if (found.kind !== "healthy" && found.kind !== "at-risk") return found;
  const risks = found.kind === "at-risk" ? [found.sentence] : [];
  const reasons = [slowness.fix, ...further.slice(0, 2).map(({ sentence }) => sentence), ...risks];
  return { ...verdict("slow", slowness.sentence, reasons), slowness };
}

function judgeStarted({ self, members, alarms, backupOverdue }: Judged): Verdict {
  const own = members.find(({ id }) => id === self);
  if (own === undefined) return verdict("isolated", "This member is not in the cluster's list of members.");
  if (!isFresh(own)) return verdict("unknown", "This member has not measured itself yet.");
  const corrupt = alarms.filter(({ type }) => type === "corrupt");
  if (corrupt.length > 0) {
    const who = members.filter(({ id }) => corrupt.some(({ member }) => member === id));
    return verdict(
      "corrupt",
      `${who.length === 0 ? "A member" : named(who)} differs from the others; writes are refused.`,
      ["Compare the members' data, then replace the member that differs."],
    );
  }
  // Find members whose status is stale although no status poll has failed. This happens just after polling resumes.
  const asked = members.filter((member) => !isFresh(member) && member.silentMs === undefined);
  if (asked.length > 0) return verdict("unknown", `Waiting for ${named(asked)} to answer.`);
  const voters = members.filter(({ learner }) => !learner);
  const answering = voters.filter(isFresh);
  const silent = members.filter((member) => !isFresh(member));
  const quorum = Math.floor(voters.length / 2) + 1;
  const spare = answering.length - quorum;
  const reasons = silent.map(({ name, id }) => `${name || id} does not answer.`);
  if (spare < 0) {
    const alone = members.length > 1 && silent.length === members.length - 1;
    if (alone && own.leader === undefined) {
      return verdict("isolated", `This member reaches none of the ${members.length - 1} others.`, [
        "What it shows is what it held when it lost them; the others may go on without it.",
      ]);
    }
    return verdict(
      "no-quorum",
      `${answering.length} of ${counted(voters.length, "voter")} answer; ${quorum} are needed to write.`,
      reasons,
    );
  }
  // The members reach each other but none of them knows a leader, so an election is in progress.
  if (own.leader === undefined && !answering.some(({ leader }) => leader !== undefined)) {
    return verdict("no-quorum", "There is no leader; an election is under way.", reasons);
  }
  if (own.leader === undefined) reasons.push("This member knows no leader, others do.");
  if (alarms.some(({ type }) => type === "nospace")) {
    return verdict("read-only", "The database is full: reads and deletes go on, puts are refused.", [
      "Delete keys and compact, or make room on a full disk. The alarm then ends by itself.",
      ...reasons,
    ]);
  }
  const dangers = dangersOf(members.filter(isFresh));
  if (backupOverdue === true) dangers.push("The scheduled backup is overdue.");
  if (silent.length > 0) {
    const left = spare === 0 ? "the next failure stops writes" : `can lose ${spare} more`;
    return verdict(
      "degraded",
      `${named(silent)} ${silent.length === 1 ? "does" : "do"} not answer; ${left}.`,
      [...reasons.filter((reason) => !reason.endsWith("does not answer.")), ...dangers],
    );
  }
  const behind = members.filter(({ lagMs, learner }) => !learner && (lagMs ?? 0) >= lagWarningMs);
  if (behind.length > 0) {
    return verdict(
      "degraded",
      `${named(behind)} ${behind.length === 1 ? "is" : "are"} behind by ${Math.round((behind[0]!.lagMs ?? 0) / 1_000)} s.`,
      [...reasons, ...dangers],
    );
  }
  if (own.leader === undefined || dangers.length > 0) {
    const [first, ...further] = [...dangers, ...reasons];
    return verdict("at-risk", first!, further);
  }
  if (voters.length === 1) {
    return verdict("at-risk", "Can lose 0 of 1: one member keeps no copy elsewhere.", [
      "Two more members let the cluster lose one of them.",
    ]);
  }
  if (spare === 0) {
    return verdict("at-risk", `Can lose 0 of ${voters.length}: both voters are needed to write.`, [
      "A third member lets the cluster lose one.",
    ]);
  }
  return verdict("healthy", `Can lose ${spare} of ${voters.length}.`);
}

/** Returns warnings about problems that do no harm yet. */
function dangersOf(members: readonly JudgedMember[]): string[] {
  const dangers: string[] = [];
  for (const { name, id, diskFreeBytes, databaseBytes, quotaBytes } of members) {
    const who = name || id;
    if (diskFreeBytes !== undefined && diskFreeBytes < diskFreeWarningBytes) {
      dangers.push(`${who} has less than 1 GiB of disk left.`);
    }
    if (databaseBytes !== undefined && quotaBytes !== undefined && quotaBytes > 0) {
      const share = databaseBytes / quotaBytes;
      if (share >= quotaWarningShare) dangers.push(`${who} uses ${Math.floor(share * 100)} % of its quota.`);
    }
  }
  return dangers;
}
