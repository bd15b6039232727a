/**
 * Decides what the answers of the peers mean for a running member. `supervision.ts` asks the peers and acts.
 *
 * A fork is the history that a forced recovery starts. It keeps the cluster id, and removes all other members. The fork id
 * is "" in a cluster that was never forced.
 */
import { isLoopbackUrl } from "../../base/net/loopback";
import type { Acknowledged, IdlePeer, ListedPeer, Trouble, Waiting } from "../../member/managed/protocol";
import type { ManagedRecord } from "../../state/managed-record";
import type { Hello } from "./messages";
import type { PeerSurvey } from "./survey";
import type { VolumeNote } from "./volume";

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

/** The peers that say that the member about which they were asked was removed from the cluster. */
export function removalClaims(hellos: Iterable<Hello>, clusterId: string): RemovalClaim[] {
  return [...hellos].flatMap(({ name, cluster }) =>
    cluster?.id === clusterId && cluster.isRemoved ? [{ name, forkId: cluster.forkId }] : [],
  );
}

/** A member never follows a fork that it has rejected, so it ignores the claims of that fork. */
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
  /** The member also stores the peer's fork as rejected, so that an election or a restart cannot make it change sides. */
  | "reject-fork"
  /** The member continues, and a later round decides. */
  | "undecided";

/** Decides whether a member believes a credible claim that it was removed. */
export function judgeRemoval(facts: RemovalFacts): RemovalVerdict {
  // Following a peer that was forced beside a working cluster would abandon that cluster's writes.
  if (facts.hasQuorum) return facts.isFromOtherFork ? "reject-fork" : "report-split";
  // For the same reason, an election in progress is not enough to follow another fork.
  if (facts.isFromOtherFork) return facts.isLeaderless ? "stop" : "undecided";
  return facts.knowsLeader ? "undecided" : "stop";
}

/** The reports of the running peers that share the member's history. A peer with the member's own id has another history. */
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

/** The entries that the member has acknowledged according to its peers. If its log lacks one, its disk was rolled back. */
export function acknowledgementsOf(hellos: Iterable<Hello>, own: MemberHistory): Acknowledged[] {
  return reportsOfSameHistory(hellos, own).flatMap(({ acknowledged }) => acknowledged ?? []);
}

interface RegisteredMember {
  readonly name: string;
  readonly peerURLs: readonly string[];
  readonly isLearner: boolean;
}

/** The voters whose process responds, but neither runs nor starts a member. The operator is not advised to start these. */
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
 * Looks for a peer that runs another cluster. That explains why the member waits only if no peer runs the member's own
 * cluster. Otherwise it deserves just a warning.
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
    "--peers, or empty the data directory to join that cluster",
});

/**
 * Names the member at each entry of `--peers`.
 * An entry that does not respond keeps its name from `before`, so that a restart does not make a member seem unlisted.
 */
export function listedPeersOf(
  { discovered, answers }: PeerSurvey,
  clusterId: string,
  before: ListedPeer[] = [],
): ListedPeer[] {
  return discovered.map((url): ListedPeer => {
    const hello = answers.get(url);
    if (hello?.cluster?.id === clusterId) return { url, name: hello.name };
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

/** What a member that was created outside managed mode adds to its note, once its cluster has the record of managed mode. */
export function conversionOf(
  note: VolumeNote,
  record: Pick<ManagedRecord, "fork"> | undefined,
): Pick<VolumeNote, "wasConverted" | "fork"> {
  const wasCreatedManaged = note.founded !== undefined || note.wasAdmitted === true;
  if (wasCreatedManaged || record === undefined) return {};
  // Such a member has not received the fork with an admission.
  const fork = note.fork ?? record.fork;
  return { wasConverted: true, ...(fork && { fork }) };
}

export interface RepairFacts {
  readonly isVoter: boolean;
  readonly isDamaged: boolean;
  /** Whether a scrub has verified the new database. */
  readonly isVerified: boolean;
}

/** The data from before a repair is retained until the new data has fully replaced it. The leader must confirm that too. */
export function isRepairComplete({ isVoter, isDamaged, isVerified }: RepairFacts): boolean {
  return isVoter && isVerified && !isDamaged;
}
