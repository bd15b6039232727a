/** Lets a new cluster elect its first leader without waiting for an election timeout. */
import type { MemberId } from "../../base/ids";
import type { BriefStatus } from "../../consensus/raft";
import { foundingTerm } from "./bootstrap";

interface FirstElectionParts {
  readonly options: { readonly preVote: boolean };
  readonly raft: { briefStatus(): Pick<BriefStatus, "id" | "term" | "configuration"> };
  readonly peers: { activeSinceMs(id: MemberId): number | undefined };
}

/**
 * Whether this member should campaign now. Only the founder with the lowest id does, so votes are not split. It waits
 * until all voters are connected, because any of them may know that this member has lost its data (`../connect.ts`).
 * Without a pre-vote, the campaign could depose a leader.
 */
export function startsFirstElection({ options, raft, peers }: FirstElectionParts): boolean {
  const { id, term, configuration } = raft.briefStatus();
  if (term !== foundingTerm || !options.preVote) return false;
  return configuration.voters.every(
    (voter) => voter === id || (voter > id && peers.activeSinceMs(voter) !== undefined),
  );
}
