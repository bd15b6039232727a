/**
 * Decides how a running member reacts to its peers' answers. `supervision.ts` queries the peers and acts on the result.
 *
 * A fork is the branch of Raft history that a forced recovery creates. The recovery keeps the cluster id and removes all
 * other members. The fork id is "" if the cluster has never had a forced recovery.
 */
import { hexId, type MemberId } from "../../base/ids";
import { isLoopbackUrl } from "../../base/net/loopback";
import type { IdlePeer, ListedPeer, Trouble, Waiting } from "../../member/managed/protocol";
import type { ManagedRecord } from "../../state/managed-record";
import type { Hello } from "./messages";
import type { PeerSurvey } from "./survey";
import type { VolumeNote } from "./volume";
import { keepData } from "../../base/text/keep-data";

export const removed: Trouble = { cause: "removed", reason: "it was removed from the cluster" };

/** Identifies a member and the history that its data belongs to. */
export interface MemberHistory {
  readonly clusterId: string;
  readonly memberId: string;
  readonly forkId: string;
}

/** A peer's statement that this member was removed, with the name and the fork of that peer. */
export interface RemovalClaim {
  readonly name: string;
  readonly forkId: string;
}

/** Returns a claim for each peer in the cluster that reports this member as removed. */
export function removalClaims(hellos: Iterable<Hello>, clusterId: string): RemovalClaim[] {
  return [...hellos].flatMap(({ name, cluster }) =>
    cluster?.id === clusterId && cluster.isRemoved ? [{ name, forkId: cluster.forkId }] : [],
  );
}

/** Returns the first claim that does not come from the fork that this member has rejected. */
export function credibleClaim(
  claims: readonly RemovalClaim[],
  { rejectedForkId }: VolumeNote,
): RemovalClaim | undefined {
  return claims.find(({ forkId }) => forkId !== rejectedForkId);
}

export interface RemovalFacts {
  readonly isFromOtherFork: boolean;
  /** Whether a linearizable read has succeeded. It fails on a member that was really removed, because no leader answers it. */
  readonly hasQuorum: boolean;
  readonly knowsLeader: boolean;
  /** Whether the member has had no leader for longer than an election normally takes. */
  readonly isLeaderless: boolean;
}

export type RemovalVerdict =
  /** The member stops as removed. */
  | "stop"
  /** The member continues, and reports that the peer runs a separate cluster. */
  | "report-split"
  /**
   * Like "report-split", but the member also records the fork as rejected, so it cannot join it after an election or a
   * restart.
   */
  | "reject-fork"
  /** The member keeps running and checks again later. */
  | "undecided";

/** Decides what a member does when a peer reports that the member was removed. */
export function judgeRemoval(facts: RemovalFacts): RemovalVerdict {
  // This member's cluster still has quorum. Joining the peer's side would lose the cluster's writes.
  if (facts.hasQuorum) return facts.isFromOtherFork ? "reject-fork" : "report-split";
  // Quorum may return after an election, so the member stops for another fork only after a longer time without a leader.
  if (facts.isFromOtherFork) return facts.isLeaderless ? "stop" : "undecided";
  return facts.knowsLeader ? "undecided" : "stop";
}

/**
 * Returns the reports of running peers with the same cluster id and fork id. A peer with this member's id is excluded,
 * because it runs a separate copy of the cluster.
 */
export function reportsOfSameHistory(
  hellos: Iterable<Hello>,
  own: MemberHistory,
): NonNullable<Hello["cluster"]>[] {
  return [...hellos].flatMap(({ cluster, memberId }) =>
    cluster?.id === own.clusterId && cluster.forkId === own.forkId && memberId !== own.memberId
      ? [cluster]
      : [],
  );
}

interface RegisteredMember {
  readonly name: string;
  readonly peerURLs: readonly string[];
  readonly isLearner: boolean;
}

/**
 * Returns the voters whose process is up but whose member is neither running nor starting. The advice on quorum loss does
 * not tell the operator to start these voters.
 */
export function idleVoters(members: readonly RegisteredMember[], { answers }: PeerSurvey): IdlePeer[] {
  return members.flatMap((voter) => {
    const hello = voter.isLearner ? undefined : answers.get(voter.peerURLs[0]!);
    const isIdle = hello !== undefined && hello.cluster === undefined && hello.isStarting !== true;
    return isIdle ? { name: voter.name || hello.name, isEmpty: hello.volume === "empty" } : [];
  });
}

export type OtherCluster =
  | { readonly kind: "wait"; readonly waiting: Waiting }
  | { readonly kind: "warn"; readonly url: string; readonly otherClusterId: string };

/**
 * Looks for a peer in a different cluster. If no peer is in this member's cluster, the mismatch is reported as the reason
 * for waiting. Otherwise it is only a warning.
 */
export function findOtherCluster(
  { answers }: PeerSurvey,
  clusterId: string,
  ownVolumeId: string,
): OtherCluster | undefined {
  const running = [...answers].flatMap(([url, { volumeId, cluster }]) =>
    cluster ? [{ url, volumeId, id: cluster.id }] : [],
  );
  const other = running.find(({ id }) => id !== clusterId);
  if (other === undefined) return undefined;
  const hasOwnPeer = running.some(({ id, volumeId }) => id === clusterId && volumeId !== ownVolumeId);
  if (hasOwnPeer) return { kind: "warn", url: other.url, otherClusterId: other.id };
  return { kind: "wait", waiting: otherCluster(clusterId, other.id) };
}

const otherCluster = (own: string, other: string): Waiting => ({
  reason: "other-cluster",
  message:
    `this member's data belongs to cluster ${own}, but --peers resolves to cluster ${other}; fix ` +
    `--peers, or empty the data directory and any --wal-dir to join that cluster. ${keepData}`,
});

/**
 * Maps each entry of `--peers` to the registered URL of the member that responds there. A name would still match after a move.
 * An entry that does not respond keeps its URL from `before`, so that a restart does not make a member seem unlisted.
 */
export function listedPeersOf(
  { discovered, answers }: PeerSurvey,
  clusterId: string,
  members: readonly { readonly ID: MemberId; readonly peerURLs: readonly string[] }[],
  before: ListedPeer[] = [],
): ListedPeer[] {
  return discovered.map((url): ListedPeer => {
    const hello = answers.get(url);
    const member = members.find(({ ID }) => hexId(ID) === hello?.memberId);
    if (member && hello?.cluster?.id === clusterId) return { url, registeredUrl: member.peerURLs[0]! };
    return before.find((one) => one.url === url) ?? { url };
  });
}

/**
 * Whether a sole voter replaces its registered peer URLs with those that it advertises. A restore without flags registers
 * `localhost`, at which joining members would not find it. `incarnation` identifies this process.
 */
export function shouldRegisterAddress(
  registered: readonly string[],
  advertised: readonly string[],
  incarnation: string,
  { answers }: PeerSurvey,
): boolean {
  const leadsHere = (url: string) => answers.get(url)?.incarnation === incarnation;
  const isPlaceholder = registered.every(isLoopbackUrl) && !registered.some(leadsHere);
  return isPlaceholder && advertised.some(leadsHere);
}

/**
 * Returns the fields to add to `managed.json` when a member created outside managed mode is converted. Returns no fields
 * until the cluster has stored its `ManagedRecord`.
 */
export function conversionOf(
  note: VolumeNote,
  record: Pick<ManagedRecord, "fork"> | undefined,
): Pick<VolumeNote, "wasConverted" | "fork"> {
  const wasCreatedManaged = note.founded !== undefined || note.wasAdmitted === true;
  if (wasCreatedManaged || record === undefined) return {};
  // A member normally learns the fork when it joins. A converted member reads it from the record instead.
  const fork = note.fork ?? record.fork;
  return { wasConverted: true, ...(fork && { fork }) };
}

export interface RepairFacts {
  readonly isVoter: boolean;
  readonly isDamaged: boolean;
  /** Whether a scrub has verified the new database. */
  readonly isVerified: boolean;
}

/** Whether a repair is complete on this member. The old data is retained until then, and until the leader also confirms it. */
export function isRepairComplete({ isVoter, isDamaged, isVerified }: RepairFacts): boolean {
  return isVoter && isVerified && !isDamaged;
}
