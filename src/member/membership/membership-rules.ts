/**
 * Decides which membership changes are refused. The order of the checks and the errors match etcd (E16). The leader
 * runs the checks, because it knows best which members are connected and how much of the log they have.
 */
import { majorityOf } from "../../base/domain/majority";
import type { ProgressStatus } from "../../consensus/raft";
import type { RefusalName } from "../../base/errors";
import type { LogIndex, MemberId } from "../../base/ids";
import type { Member as MemberRecord } from "../../proto/gen/etcd/rpc_pb";

/** A member counts as healthy when it has been connected for this long, as in etcd. */
const healthIntervalMs = 5_000;
/** A learner may become a voter when it has this share of the leader's log. */
const readyShare = 0.9;
/**
 * To become a voter, a learner must also be at most this many entries behind. etcd has no such limit, but catching up
 * on a tenth of a long log can take minutes. If the quorum needs the new voter, all writes wait for that long.
 */
const readyLagEntriesMax = 10_000;

/** A membership change that an operator requests. */
export type MembershipChange =
  | {
      readonly type: "add";
      readonly id: MemberId;
      readonly peerUrls: readonly string[];
      readonly isLearner: boolean;
    }
  | { readonly type: "promote" | "remove"; readonly id: MemberId };

/** What the leader knows about the members. */
export interface MembershipView {
  readonly self: MemberId;
  readonly members: readonly MemberRecord[];
  readonly isRemoved: (id: MemberId) => boolean;
  readonly nowMs: number;
  /** Since when a member has been connected. Undefined if it is not. */
  readonly activeSinceMs: (id: MemberId) => number | undefined;
  readonly progress: readonly ProgressStatus[];
  readonly lastIndex: LogIndex;
}

export interface MembershipLimits {
  /** Whether to refuse changes after which there may be no quorum. */
  readonly strict: boolean;
  readonly learnersMax: number;
}

/** Why the change is refused. Undefined if it may be proposed. */
export function membershipRefusal(
  change: MembershipChange,
  view: MembershipView,
  limits: MembershipLimits,
): RefusalName | undefined {
  switch (change.type) {
    case "add":
      return additionRefusal(change, view, limits);
    case "promote":
      return promotionRefusal(change.id, view, limits);
    case "remove":
      return removalRefusal(change.id, view, limits);
  }
}

function votersOf(view: MembershipView): MemberRecord[] {
  return view.members.filter(({ isLearner }) => !isLearner);
}

/** Whether a member has ever started. An added member has no name until it publishes one at its first start. */
function isStarted({ name }: MemberRecord): boolean {
  return name !== "";
}

/** Counts the `members` that have been connected for at least `healthIntervalMs`. This member counts as connected. */
function connected(members: readonly MemberRecord[], view: MembershipView): number {
  return members.filter(({ ID }) => {
    const sinceMs = view.activeSinceMs(ID);
    return ID === view.self || (sinceMs !== undefined && sinceMs <= view.nowMs - healthIntervalMs);
  }).length;
}

function additionRefusal(
  { id, peerUrls, isLearner }: Extract<MembershipChange, { type: "add" }>,
  view: MembershipView,
  { strict, learnersMax }: MembershipLimits,
): RefusalName | undefined {
  const voters = votersOf(view);
  if (strict) {
    const started = voters.filter(isStarted).length;
    // Adding a voter can raise the quorum while that voter is not running yet. So the voters that have started must
    // form the new quorum by themselves. A cluster with one voter is exempt, or it could never grow.
    const lone = voters.length === 1 && started === 1;
    if (!isLearner && !lone && started < majorityOf(voters.length + 1)) return "memberNotEnoughStarted";
    if (voters.length > 1 && connected(voters, view) < majorityOf(voters.length + 1)) return "unhealthy";
  }
  if (view.isRemoved(id)) return "memberNotFound";
  if (view.members.some(({ ID }) => ID === id)) return "memberExist";
  const taken = new Set(view.members.flatMap(({ peerURLs }) => peerURLs));
  if (peerUrls.some((url) => taken.has(url))) return "peerURLExist";
  if (isLearner && view.members.length - voters.length >= learnersMax) return "tooManyLearners";
  return undefined;
}

function promotionRefusal(
  id: MemberId,
  view: MembershipView,
  { strict }: MembershipLimits,
): RefusalName | undefined {
  const member = view.members.find(({ ID }) => ID === id);
  if (member === undefined) return "memberNotFound";
  if (!member.isLearner) return "memberNotLearner";
  const match = view.progress.find((progress) => progress.id === id)?.match ?? 0;
  if (match < Math.max(view.lastIndex * readyShare, view.lastIndex - readyLagEntriesMax))
    return "learnerNotReady";
  const voters = votersOf(view);
  // The learner itself counts as started.
  if (strict && voters.filter(isStarted).length + 1 < majorityOf(voters.length + 1)) {
    return "memberNotEnoughStarted";
  }
  return undefined;
}

function removalRefusal(
  id: MemberId,
  view: MembershipView,
  { strict }: MembershipLimits,
): RefusalName | undefined {
  const member = view.members.find(({ ID }) => ID === id);
  if (strict && member?.isLearner !== true) {
    const voters = votersOf(view);
    const rest = voters.filter(({ ID }) => ID !== id);
    if (rest.filter(isStarted).length < majorityOf(rest.length)) return "memberNotEnoughStarted";
    // A member that is down does not help the quorum, so it may be removed.
    const isDown = id !== view.self && view.activeSinceMs(id) === undefined;
    if (!isDown && connected(voters, view) - 1 < majorityOf(voters.length - 1)) return "unhealthy";
  }
  // The last voter can never be removed, not even with --strict-reconfig-check=false.
  if (member !== undefined && !member.isLearner && votersOf(view).length === 1)
    return "memberNotEnoughStarted";
  return member === undefined ? "memberNotFound" : undefined;
}
