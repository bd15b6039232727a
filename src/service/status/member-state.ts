/** The roles and states of members. The console, REST, `keelson status` and `keelson top` all take them from here. */
import type { MemberStatus } from "./member-status";

export interface MemberView {
  /** The member's id, as 16 hexadecimal digits. */
  readonly id: string;
  /** Empty until the member has started. */
  readonly name: string;
  /** The name under which the member was added, if that is known. The member list has no name until it starts. */
  readonly expectedName?: string | undefined;
  readonly expectedClientUrl?: string | undefined;
  readonly learner: boolean;
  readonly peerUrls: readonly string[];
  readonly clientUrls: readonly string[];
  /** The newest feature level that the member's release supports. Undefined while it is not connected. */
  readonly newestLevel: number | undefined;
  /** The last status that the member sent. */
  readonly status: MemberStatus | undefined;
  /** The age of `status`. Undefined if the member has never sent one. */
  readonly ageMs: number | undefined;
  /** How long the member has not answered status polls. Undefined until a poll fails, and again after one succeeds. */
  readonly silentMs: number | undefined;
  /** The number of committed log entries that the member has not applied yet. */
  readonly lagEntries: number | undefined;
  /** The age of the oldest committed entry that the member has not applied yet. */
  readonly lagMs: number | undefined;
  /** How far the member's clock is ahead of the local clock. */
  readonly skewMs: number | undefined;
}

/** A member's status report counts as missing if it is older than this. */
export const freshMs = 3_000;
/** A member is lagging if it is at least this far behind. */
export const lagWarningMs = 5_000;

export const roleLabels = {
  leader: "Leader",
  follower: "Follower",
  learner: "Learner",
  candidate: "Candidate",
} as const;
export type MemberRole = keyof typeof roleLabels;

export const stateLabels = {
  /** The member is at most a few seconds behind the leader. */
  "in-sync": "In sync",
  /** The member is further behind the leader. */
  lagging: "Lagging",
  /** The member does not respond to status requests. */
  unreachable: "Unreachable",
  /** The member was added to the cluster, but has not started yet. */
  "not-started": "Not started",
  /** The member is receiving a copy of the leader's database. */
  "installing-snapshot": "Installing snapshot",
  /** The member is running, but is not connected to a leader. */
  "no-leader": "No leader",
  /** The member is waiting for its disk, or is not committing or applying writes. */
  stalled: "Stalled",
  /** The member is applying a restore. */
  restoring: "Restoring",
  /** The member's first status report has not arrived yet. */
  checking: "Checking",
  /** The member's data differs from the other members, or a CORRUPT alarm is active for it. */
  corrupt: "Corrupt",
  /** The member has found damage in its database. */
  damaged: "Damaged",
} as const;
export type MemberState = keyof typeof stateLabels;

export const stateTones = {
  "in-sync": "ok",
  lagging: "warn",
  unreachable: "bad",
  "not-started": "muted",
  "installing-snapshot": "warn",
  "no-leader": "warn",
  stalled: "warn",
  restoring: "warn",
  checking: "muted",
  corrupt: "bad",
  damaged: "bad",
} as const satisfies Record<MemberState, string>;

interface Cluster {
  readonly leader: string | undefined;
  readonly members: readonly MemberView[];
}

/** Whether a member has reported its status recently. */
export function isFresh({ ageMs }: Pick<MemberView, "ageMs">): boolean {
  return ageMs !== undefined && ageMs <= freshMs;
}

/** What the leader reports about one of its followers. Undefined for the leader itself, and while there is none. */
export function followerOf({ members, leader }: Cluster, id: string) {
  const status = members.find((member) => member.id === leader && isFresh(member))?.status;
  return status?.followers.find((follower) => follower.id === id);
}

/** An unreachable voting member counts as a follower. */
export function roleOf(member: MemberView, { leader }: Cluster): MemberRole {
  if (member.learner) return "learner";
  if (!isFresh(member)) return "follower";
  if (member.status?.role === "leader" || member.id === leader) return "leader";
  return member.status?.role === "candidate" ? "candidate" : "follower";
}

/**
 * Also checks the leader's status, because the affected member may not have applied the alarm yet. The CORRUPT alarm
 * that freezes a cluster for a migration has no real member's id, so it never matches.
 */
function hasCorruptAlarm({ id }: MemberView, { members, leader }: Cluster): boolean {
  return members
    .filter((one) => isFresh(one) && (one.id === id || one.id === leader))
    .some(({ status }) => status?.alarms.some(({ type, member }) => type === "corrupt" && member === id));
}

/** Whether a comparison has found a difference. Without a majority that agrees, the member is not fenced. */
export function hasDisputedData({ conditions = [] }: Pick<MemberStatus, "conditions">): boolean {
  return conditions.some(
    ({ name, state }) => state === "failed" && ["history", "stored-state"].includes(name),
  );
}

export function stateOf(member: MemberView, cluster: Cluster): MemberState {
  const { status } = member;
  if (status === undefined || !isFresh(member)) {
    // A new member cannot report its status until it has received its snapshot.
    if ((followerOf(cluster, member.id)?.snapshot?.doneBytes ?? 0) > 0) return "installing-snapshot";
    if (member.silentMs === undefined) return "checking";
    return member.name === "" ? "not-started" : "unreachable";
  }
  if (status.isFenced === true || hasDisputedData(status)) return "corrupt";
  if (status.receiving !== undefined) return "installing-snapshot";
  if (status.isDamaged === true) return "damaged";
  if (hasCorruptAlarm(member, cluster)) return "corrupt";
  if (status.leader === undefined) return "no-leader";
  if (status.stall !== undefined) return status.stall.cause === "restore" ? "restoring" : "stalled";
  return (member.lagMs ?? 0) >= lagWarningMs ? "lagging" : "in-sync";
}
