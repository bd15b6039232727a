/** The input and the output of the verdict, shared by the files that contribute to it. */
import { listOf } from "../../base/text/format";
import type { MemberView } from "./member-state";
import type { MemberStatus } from "./member-status";

/**
 * Why clients cannot work. The kind of a verdict says only how severe that is, because programs depend on the list of
 * kinds.
 */
export const verdictCauses = [
  /** The cluster is the target of a migration that has not been cut over. */
  "migration",
  /** The cluster was the source of `keelson migrate`. */
  "frozen",
  /** The database has reached its quota. */
  "quota",
  /** A member's disk is full. */
  "disk-full",
  /** A NOSPACE alarm is active for another reason. */
  "alarm",
  /** Members are applying a restore. */
  "restore",
  /** Members are unable to sync, commit or apply writes. */
  "stalled",
  /** A member has found damage in its database. */
  "damaged",
  /** There is no quorum without the members that run on an old copy of their data. */
  "outdated",
  /** Most requests to a member time out or fail from overload, or it is at its connection limit. */
  "requests-failing",
  /** Most requests to a member fail the TLS handshake, login or permission check, or are sent to a learner. */
  "clients-rejected",
] as const;
export type VerdictCause = (typeof verdictCauses)[number];

/** A state in which some or all clients cannot work. */
export interface Obstacle {
  readonly cause: VerdictCause;
  readonly word: string;
  readonly sentence: string;
  /** What the operator should do. */
  readonly reasons: readonly string[];
}

/** The remedies for a lost quorum. */
export interface Remedies {
  readonly safe: readonly string[];
  /** A forced recovery, which can lose acknowledged writes. Absent if it would be wrong or have no effect. */
  readonly forced?: string;
  /** Says which member to use for a forced recovery, and why. */
  readonly choice?: string;
  /** The name of that member, if it responds. */
  readonly survivor?: string;
}

/** What the verdict needs to know about one member. A value is undefined if the member has not reported it. */
export type JudgedMember = Pick<MemberView, "id" | "name" | "learner" | "ageMs" | "silentMs"> &
  Partial<Pick<MemberView, "expectedName" | "lagMs">> & {
    readonly [Field in Exclude<keyof MemberStatus, "id">]?: MemberStatus[Field] | undefined;
  } & {
    /** Whether its client and peer URLs work only on its own machine. */
    readonly isLocal?: boolean;
  };

export interface JudgedAlarm {
  readonly type: string;
  readonly member: string;
}

/** The verdicts of a cluster that accepts writes, from best to worst. */
export const writableKinds: readonly string[] = ["healthy", "slow", "at-risk", "degraded"];

export function canWrite({ verdict }: { readonly verdict: { readonly kind: string } }): boolean {
  return writableKinds.includes(verdict.kind);
}

export function unreachable(members: readonly Pick<JudgedMember, "name" | "id">[]): string {
  return `${named(members)} ${members.length === 1 ? "is" : "are"} unreachable`;
}

/** Such as "m1 is fenced because its data differs, and m2 is unreachable". */
export function outOfService(
  silent: readonly Pick<JudgedMember, "name" | "id">[],
  fenced: readonly Pick<JudgedMember, "name" | "id">[],
): string {
  if (fenced.length === 0) return unreachable(silent);
  const text = `${named(fenced)} ${fenced.length === 1 ? "is fenced because its" : "are fenced because their"} data differs`;
  return silent.length === 0 ? text : `${text}, and ${unreachable(silent)}`;
}

/** The next step for a cluster that is growing. Undefined if it has no learner. */
export function learnerAdvice(
  members: readonly Pick<JudgedMember, "name" | "expectedName" | "id" | "learner">[],
): string | undefined {
  const learner = members.find((member) => member.learner);
  if (learner === undefined) return undefined;
  return learner.name === ""
    ? `Start the learner ${named([learner])}.`
    : `Promote the learner ${learner.name} when it is in sync.`;
}

/** Returns "m1", "m1 and m2" or "m1, m2 and m3". */
export function named(members: readonly Pick<JudgedMember, "name" | "expectedName" | "id">[]): string {
  return listOf(members.map(({ name, expectedName, id }) => name || (expectedName ?? id)));
}
