/** Computes quorums. Members are added and removed one at a time, so a quorum is a majority of one set of voters. */
import { majorityOf } from "../base/domain/majority";
import type { LogIndex, MemberId } from "../base/ids";

export type Voters = readonly MemberId[];

type VoteResult = "won" | "lost" | "pending";

/** Whether `id` is the only voter. */
export function isAlone(voters: Voters, id: MemberId): boolean {
  return voters.length === 1 && voters[0] === id;
}

export function isVoter(voters: Voters, id: MemberId): boolean {
  return voters.includes(id);
}

/** The highest log index that is replicated on a majority. 0 if there are no voters. */
export function quorumIndex(voters: Voters, matchOf: (id: MemberId) => LogIndex): LogIndex {
  if (voters.length === 0) return 0;
  if (voters.length === 1) return matchOf(voters[0]!);
  const matches = voters.map(matchOf).sort((a, b) => b - a);
  return matches[majorityOf(voters.length) - 1]!;
}

/**
 * The result of an election so far. `voteOf` returns undefined for a voter that has not answered. Without voters the
 * election is lost.
 */
export function voteResult(voters: Voters, voteOf: (id: MemberId) => boolean | undefined): VoteResult {
  const needed = majorityOf(voters.length);
  let granted = 0;
  let refused = 0;
  for (const id of voters) {
    const vote = voteOf(id);
    if (vote === true) granted++;
    else if (vote === false) refused++;
  }
  if (granted >= needed) return "won";
  return voters.length - refused < needed ? "lost" : "pending";
}

/** Whether a majority satisfies `holds`. */
export function quorumHolds(voters: Voters, holds: (id: MemberId) => boolean): boolean {
  return voteResult(voters, (id) => (holds(id) ? true : undefined)) === "won";
}
