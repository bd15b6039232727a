/**
 * Decides which cluster a process without usable data joins, and whether its old data may be deleted afterwards.
 * `joining.ts` sends the request and moves the data. A fork is the branch of Raft history that a forced recovery creates.
 */
import { assert } from "../../base/assert";
import type { Waiting } from "../../member/managed/protocol";
import type { Fork } from "../../state/managed-record";
import { missingKeyProblem, requiresMasterKey } from "../missing-key";
import { containsLog } from "./forcing";
import { notListed } from "./forming-rules";
import type { NodeOptions } from "./io";
import type { Hello, LogEnd } from "./messages";
import type { PeerSurvey } from "./survey";
import type { VolumeNote } from "./volume";
import { keepData } from "../../base/text/keep-data";

export interface JoiningFacts {
  readonly options: NodeOptions;
  /** Identifies this process among the peers. */
  readonly incarnation: string;
  /** The cluster id stored on the volume. Undefined if the volume records no member. */
  readonly clusterId: string | undefined;
  /** At least one surveyed peer must be running a member. */
  readonly survey: PeerSurvey;
}

/** A peer that runs a member. `id` is the id of its cluster. */
type RunningPeer = NonNullable<Hello["cluster"]> & {
  readonly url: string;
  readonly memberId: string | undefined;
  readonly incarnation: string;
};

const otherCluster = (message: string): Waiting => ({ reason: "other-cluster", message });
const clustersOf = (peers: readonly RunningPeer[]): string =>
  peers.map(({ url, id }) => `${id} at ${url}`).join(", ");
const urlsOf = (peers: readonly RunningPeer[]): string => peers.map(({ url }) => url).join(" and ");

/** Returns the running members of the cluster to join, or the reason to wait. */
export function chooseCluster(facts: JoiningFacts): RunningPeer[] | Waiting {
  const running = [...facts.survey.answers].flatMap(([url, { cluster, memberId, incarnation }]) =>
    cluster ? [{ url, memberId, incarnation, ...cluster }] : [],
  );
  assert(running.length > 0, "joining requires at least one running member");
  return facts.clusterId === undefined ? clusterForNewcomer(facts, running) : ownCluster(facts, running);
}

/** Only the cluster that the volume belongs to may replace its data. */
function ownCluster(
  { clusterId, options }: JoiningFacts,
  running: readonly RunningPeer[],
): RunningPeer[] | Waiting {
  const members = running.filter(({ id }) => id === clusterId);
  if (members.length === 0) {
    return otherCluster(
      `the volume belongs to cluster ${clusterId}, but --peers resolves to cluster ${clustersOf(running)}; fix ` +
        `--peers, or empty ${options.dataDirectory} to join that cluster. ${keepData}`,
    );
  }
  return splitAmong(members) ?? members;
}

function clusterForNewcomer(facts: JoiningFacts, running: readonly RunningPeer[]): RunningPeer[] | Waiting {
  // `--peers` overrides announcements, so that a removed machine can join another cluster.
  const listedIds = running.filter(({ url }) => facts.survey.discovered.includes(url)).map(({ id }) => id);
  const candidates = listedIds.length === 0 ? running : running.filter(({ id }) => listedIds.includes(id));
  const members = candidates.filter(({ id }) => id === candidates[0]!.id);
  const split = splitAmong(members);
  if (split !== undefined) return split;
  if (members.length < candidates.length)
    return otherCluster(`--peers resolves to different clusters: ${clustersOf(candidates)}; fix --peers`);
  if (!isMeantToJoin(facts, members)) return notListed(facts.options);
  return keyObstacle(facts, members) ?? members;
}

function keyObstacle(
  { options, survey }: JoiningFacts,
  members: readonly RunningPeer[],
): Waiting | undefined {
  if (options.lacksMasterKey !== true) return undefined;
  // A peer with an unregistered URL may be a learner, so it is considered only if no known voter responds.
  const voters = members.filter(({ url, voterUrls }) =>
    survey.answers.get(url)!.peerUrls.some((one) => voterUrls.includes(one)),
  );
  return requiresMasterKey(voters.length > 0 ? voters : members)
    ? { reason: "configuration", message: missingKeyProblem }
    : undefined;
}

/** Detects a split brain: peers with the same cluster id but different histories. Only an operator can resolve it. */
function splitAmong(members: readonly RunningPeer[]): Waiting | undefined {
  const leaders = members.filter(({ isLeader }) => isLeader);
  if (leaders.some(({ forkId }) => forkId !== leaders[0]!.forkId)) {
    return otherCluster(
      `a forced recovery has split the cluster, which has leaders at ${urlsOf(leaders)}; ` +
        `stop the members of one side and empty their data directories and any --wal-dir. ${keepData}`,
    );
  }
  const twins = members.filter((one) => members.some((other) => areTwins(one, other)));
  if (twins.length === 0) return undefined;
  return otherCluster(`${urlsOf(twins)} run separate clusters with the same IDs; see their status`);
}

/**
 * Whether two processes run the same member, as after separate restores of one snapshot. If their forks differ, a forced
 * recovery has left one of them behind, and it blocks joins only if it is a leader.
 */
function areTwins(one: RunningPeer, other: RunningPeer): boolean {
  const isSameMember = one.memberId !== undefined && one.memberId === other.memberId;
  return isSameMember && one.forkId === other.forkId && one.incarnation !== other.incarnation;
}

/**
 * Guards against joining the wrong cluster. A new member joins only if `--peers` includes it, `--peers` is a partial list,
 * or the cluster has announced itself to this machine.
 */
function isMeantToJoin(
  { survey, options, incarnation }: JoiningFacts,
  members: readonly RunningPeer[],
): boolean {
  const isListed = survey.discovered.some(
    (url) => options.peerUrls.includes(url) || survey.answers.get(url)?.incarnation === incarnation,
  );
  const isClaimed = members.some(({ url }) => survey.announcers.includes(url));
  return isListed || isClaimed || options.hasPartialList === true;
}

/** Whether the old data is from the same fork as the cluster being joined. */
type ForkRelation = "same" | "different" | "unknown";

export function compareForks(note: VolumeNote, clusterFork: Fork | undefined): ForkRelation {
  // The volume records no cluster id or member id, so the data could belong to any cluster.
  if (note.member === undefined) return "unknown";
  return note.fork?.id === clusterFork?.id ? "same" : "different";
}

/** Whether comparing fork ids is enough to detect that the old data and the cluster have different histories. */
type ForkReliability = "reliable" | "unless-restored" | "unreliable";

/** `replacedId` is the old member id that the cluster still listed, if there was one. */
export function forkReliability(note: VolumeNote, replacedId: string | undefined): ForkReliability {
  // A cluster that was formed in managed mode has unique ids, and has recorded every fork.
  if (note.founded !== undefined) return "reliable";
  // The cluster still listed the old member id, which an unrecorded forced recovery would have removed.
  if (replacedId === note.member?.memberId) return "reliable";
  // Outside managed mode, --force-new-cluster does not record a fork.
  const wasManaged = note.wasAdmitted ?? note.wasConverted ?? false;
  if (!wasManaged) return "unreliable";
  // Clusters that were restored from one snapshot have the same ids.
  return "unless-restored";
}

export interface OldDataFacts {
  readonly hasDiverged: boolean;
  readonly relation: ForkRelation;
  readonly reliability: ForkReliability;
  readonly ownFork: Fork | undefined;
  readonly clusterFork: Fork | undefined;
  /** The last index and term of the old log, if it is readable. Used only if `relation` is "different". */
  readonly logEnd: LogEnd | undefined;
  /** Whether the old log was created by a single-member restore. Used only if `reliability` is "unless-restored". */
  readonly wasRestoredAlone: boolean;
}

/** Whether the old data may hold a write that the cluster lacks. Only an operator deletes such data. */
export function mustKeepOldData(facts: OldDataFacts): boolean {
  const { relation, reliability } = facts;
  if (facts.hasDiverged || relation === "unknown" || reliability === "unreliable") return true;
  if (reliability === "unless-restored" && facts.wasRestoredAlone) return true;
  // A cluster on a different fork has all of the old writes only if it was forked directly from the old data's history, by
  // a member whose log was at least as up to date.
  return relation === "different" && !containsLog(facts.clusterFork, facts.ownFork, facts.logEnd);
}
