/**
 * How a member answers vote requests. Learners answer too, because they may be voters without knowing it yet.
 */
import { noMember } from "../base/ids";
import type { Core } from "./core";
import type { MessageOf } from "./messages";
import { lacksReceipt } from "./receipts";

/**
 * Refuses a vote request from an earlier term. The answer has the current term, which the sender then adopts
 * (R12).
 */
export function refuseStaleVote(core: Core, message: MessageOf<"pre-vote" | "vote">): void {
  answerVote(core, message, false);
}

/**
 * Grants one vote per term, to the first candidate that asks with a log at least as complete as this member's
 * (paper §5.2, §5.4.1). A pre-vote for a later term may be granted to several candidates, because it changes
 * neither this member's term nor its vote.
 */
export function onVoteRequest(core: Core, message: MessageOf<"pre-vote" | "vote">): void {
  const free =
    core.vote === message.from ||
    (core.vote === noMember && core.leader === noMember) ||
    (message.kind === "pre-vote" && message.term > core.term);
  const granted = free && core.log.isUpToDate(message.lastIndex, message.lastTerm);
  if (granted && message.kind === "vote") {
    core.vote = message.from;
    core.electionElapsed = 0;
  }
  answerVote(core, message, granted);
}

/**
 * Queues the answer. It is sent once the term and the vote are on disk (R7).
 *
 * The answer carries the commit index, so that the candidate learns of committed membership changes. Without it, an
 * election could be stuck for ever. Example: in a cluster of A and B, leader A removes itself. B still needs A's vote
 * until B learns that the removal is committed. But A refuses its vote if B's log is shorter.
 */
function answerVote(core: Core, message: MessageOf<"pre-vote" | "vote">, granted: boolean): void {
  const isOutdated = lacksReceipt(core, message.receipt);
  // A passed check does not clear the mark, because this candidate may know only an older receipt.
  if (isOutdated && core.leader === noMember) core.noteOutdated(core.id, true);
  core.sendAfterPersist.push({
    kind: message.kind === "vote" ? "vote-answer" : "pre-vote-answer",
    from: core.id,
    to: message.from,
    // A granted pre-vote echoes the candidate's proposed term, although the voter stays in its own term.
    term: granted ? message.term : core.term,
    granted,
    commit: core.log.commit,
    commitTerm: core.log.term(core.log.commit) ?? 0,
    receipt: core.receipts.get(message.from),
    ...(isOutdated && { isOutdated }),
  });
}
