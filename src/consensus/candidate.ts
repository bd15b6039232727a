/**
 * The candidate's side of an election. It requests pre-votes (thesis §9.6) and votes (paper §5.2), and counts the
 * answers. A pre-vote does not change the voter's state.
 */
import { type MemberId, noMember } from "../base/ids";
import type { Core, Vote } from "./core";
import { becomeLeader } from "./leader";
import type { MessageOf } from "./messages";
import { isVoter, quorumHolds, voteResult } from "./quorum";
import { lacksReceipt } from "./receipts";

type CampaignKind = "pre-vote" | "vote" | "transfer";

/**
 * Starts a campaign after an election timeout. A pre-vote comes first if it is enabled and there are other
 * voters.
 */
export function startCampaign(core: Core): void {
  campaign(core, core.options.preVote && !core.alone ? "pre-vote" : "vote");
}

export function campaign(core: Core, kind: CampaignKind): void {
  if (kind === "pre-vote") becomePreCandidate(core);
  else becomeCandidate(core);
  core.isHandingOver = kind === "transfer";
  const message = {
    kind: kind === "pre-vote" ? kind : ("vote" as const),
    from: core.id,
    // A pre-vote names the term that the campaign would start. No member enters that term yet (R11).
    term: kind === "pre-vote" ? core.term + 1 : core.term,
    lastIndex: core.log.lastIndex,
    lastTerm: core.log.lastTerm,
    transfer: kind === "transfer",
  };
  // Vote requests are sent only after the log and the term are on disk. Voters judge a candidate by its last
  // entry, so a request must not claim entries that a crash could lose.
  const outbox = kind === "pre-vote" ? core.sendNow : core.sendAfterPersist;
  for (const to of core.voters)
    if (to !== core.id) outbox.push({ ...message, to, receipt: core.receipts.get(to) });
  if (kind === "pre-vote") count(core);
}

function becomePreCandidate(core: Core): void {
  core.becomeFollower(core.term, noMember);
  core.role = "pre-candidate";
  core.votes.set(core.id, "granted");
}

/** The member's own vote counts only once it is on disk; see `ownVotePersisted`. */
function becomeCandidate(core: Core): void {
  core.becomeFollower(core.term + 1, noMember);
  core.role = "candidate";
  core.vote = core.id;
}

/** Counts the candidate's own vote. Called when its term and vote are on disk (R7). */
export function ownVotePersisted(core: Core): void {
  if (core.role !== "candidate" || core.votes.has(core.id)) return;
  core.votes.set(core.id, "granted");
  count(core);
}

export function onVoteAnswer(core: Core, message: MessageOf<"pre-vote-answer" | "vote-answer">): void {
  const expectedRole = message.kind === "vote-answer" ? "candidate" : "pre-candidate";
  if (core.role !== expectedRole) return;
  if (message.kind === "pre-vote-answer" && message.granted && message.term !== core.term + 1) return;
  core.noteOutdated(message.from, message.isOutdated === true);
  if (lacksReceipt(core, message.receipt)) {
    // R18: the voter refuses this log. A granted vote was meant for another process of this member, in the same term.
    core.noteOutdated(core.id, true);
    core.becomeFollower(core.term, noMember);
    return;
  }
  learnCommit(core, message);
  if (core.log.hasUnappliedConfiguration) {
    // R10: a membership change is committed but not applied, so this member may have an outdated list of voters. It
    // gives up this campaign, and can campaign again once the change is applied.
    core.becomeFollower(core.term, noMember);
    return;
  }
  if (!core.votes.has(message.from)) core.votes.set(message.from, voteOf(message));
  count(core);
}

function voteOf({ granted, isOutdated }: MessageOf<"pre-vote-answer" | "vote-answer">): Vote {
  if (!granted) return "refused";
  return isOutdated === true ? "outdated" : "granted";
}

/** Adopts the voter's commit index, if the candidate's log has the same entry (same term) at that index. */
function learnCommit(core: Core, message: MessageOf<"pre-vote-answer" | "vote-answer">): void {
  const { log } = core;
  if (message.commit <= log.commit || message.commit > log.lastIndex) return;
  if (log.term(message.commit) === message.commitTerm) log.commitTo(message.commit);
}

/** Counts the votes, and acts if this member has won or lost. Only the voters in its own configuration count. */
function count(core: Core): void {
  const { voters, votes } = core;
  const hasMajority = quorumHolds(voters, (id) => votes.get(id) === "granted");
  if (hasMajority || isUnanimous(core)) {
    if (core.role === "pre-candidate") campaign(core, "vote");
    else becomeLeader(core, { honorsReceipts: hasMajority });
    return;
  }
  const result = voteResult(voters, (id) => (votes.has(id) ? votes.get(id) !== "refused" : undefined));
  if (result === "lost") core.becomeFollower(core.term, noMember);
}

/**
 * R18: outdated votes count only if all voters vote for the candidate, which then has the newest log that is left. This
 * recovers a cluster whose disks were all restored.
 *
 * A membership change in the log may have been committed without the candidate's knowledge. There may then be one more
 * voter, with a newer log.
 */
function isUnanimous({ voters, votes, log }: Core): boolean {
  const isInFavor = (id: MemberId): boolean => votes.has(id) && votes.get(id) !== "refused";
  return voters.every(isInFavor) && !log.hasPendingConfiguration;
}

/**
 * Called when a membership change is applied during a campaign. Recounts the votes under the new configuration. If this
 * member is no longer a voter, it becomes a follower.
 */
export function candidateAfterChange(core: Core): void {
  if (isVoter(core.voters, core.id)) count(core);
  else core.becomeFollower(core.term, noMember);
}
