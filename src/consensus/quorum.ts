/**
 * Computes quorums. Single-server membership changes need only one set of voters. A second set is supported for joint
 * configurations (Raft thesis §4.3). A quorum is a majority in every non-empty set.
 */
import type { LogIndex, MemberId } from "../base/ids";

export interface VoterSets {
  readonly incoming: readonly MemberId[];
  /** Empty outside a joint configuration. */
  readonly outgoing: readonly MemberId[];
}

type VoteResult = "won" | "lost" | "pending";

/** How many of `count` make a majority. */
export function majority(count: number): number {
  return Math.floor(count / 2) + 1;
}

/** Whether `id` is the only voter. */
export function isAlone(voters: VoterSets, id: MemberId): boolean {
  return voters.incoming.length === 1 && voters.outgoing.length === 0 && voters.incoming[0] === id;
}

export function isVoter(voters: VoterSets, id: MemberId): boolean {
  return voters.incoming.includes(id) || voters.outgoing.includes(id);
}

/** The highest log index that is replicated on a majority of each voter set. 0 if there are no voters. */
export function quorumIndex(voters: VoterSets, matchOf: (id: MemberId) => LogIndex): LogIndex {
  const incoming = majorityIndex(voters.incoming, matchOf);
  if (voters.outgoing.length === 0) return incoming;
  const outgoing = majorityIndex(voters.outgoing, matchOf);
  return voters.incoming.length === 0 ? outgoing : Math.min(incoming, outgoing);
}

function majorityIndex(set: readonly MemberId[], matchOf: (id: MemberId) => LogIndex): LogIndex {
  if (set.length === 0) return 0;
  if (set.length === 1) return matchOf(set[0]!);
  const matches = set.map(matchOf).sort((a, b) => b - a);
  return matches[majority(set.length) - 1]!;
}

/** The result of an election so far. `voteOf` returns undefined for a voter that has not answered. */
export function voteResult(voters: VoterSets, voteOf: (id: MemberId) => boolean | undefined): VoteResult {
  const incoming = majorityVote(voters.incoming, voteOf);
  const outgoing = voters.outgoing.length === 0 ? "won" : majorityVote(voters.outgoing, voteOf);
  if (incoming === "lost" || outgoing === "lost") return "lost";
  return incoming === "won" && outgoing === "won" ? "won" : "pending";
}

/** The result of an election within one set of voters. An empty set gives "lost". */
function majorityVote(set: readonly MemberId[], voteOf: (id: MemberId) => boolean | undefined): VoteResult {
  const needed = majority(set.length);
  let granted = 0;
  let refused = 0;
  for (const id of set) {
    const vote = voteOf(id);
    if (vote === true) granted++;
    else if (vote === false) refused++;
  }
  if (granted >= needed) return "won";
  return set.length - refused < needed ? "lost" : "pending";
}

/** Whether a majority of each set satisfies `holds`. */
export function quorumHolds(voters: VoterSets, holds: (id: MemberId) => boolean): boolean {
  return voteResult(voters, (id) => (holds(id) ? true : undefined)) === "won";
}
