/** The follower: replicates the leader's log, and notices when the leader is gone. */
import { noMember, type LogIndex } from "../base/ids";
import { campaign, startCampaign } from "./candidate";
import type { Core } from "./core";
import { LostEntriesError } from "./lost-entries";
import type { MessageOf } from "./messages";
import { requireReceipt } from "./receipts";
import type { SnapshotPosition } from "./types";

/**
 * Handles a tick on a follower or candidate, which campaigns once the election timeout has passed. If this member is
 * the only voter, it does not wait for the timeout.
 */
export function tickWithoutLead(core: Core): void {
  core.electionElapsed++;
  if (core.electionElapsed < core.electionTimeout && !core.alone) return;
  if (core.role === "candidate" && core.alone) return; // Its own vote is on the way to disk.
  if (!core.mayCampaign) return;
  startCampaign(core);
}

/** After the leader has exited, the voters campaign one by one, this many ticks apart, to avoid split votes. */
const successionTicks = 3;

/**
 * R17: the leader's process has ended, so there is no need to wait for the election timeout. The voters
 * campaign in the order of their ids. If the leader is in fact alive, the other voters still hear it and ignore
 * the pre-vote (R11).
 */
export function onLeaderEnded(core: Core): void {
  const { leader, options } = core;
  if (core.role !== "follower" || leader === noMember || !options.preVote) return;
  const rank = core.voters.filter((id) => id !== leader && id < core.id).length;
  core.becomeFollower(core.term, noMember);
  // Advance `electionElapsed`, so that this member campaigns sooner. If the leader is alive after all, its next message
  // resets the counter, and the full timeout applies again.
  core.electionElapsed = Math.max(0, core.electionTimeout - 1 - rank * successionTicks);
}

/** Answers a leader of an earlier term. That leader steps down when it sees the current term (R12). */
export function answerStaleLeader(core: Core, message: MessageOf<"append" | "heartbeat" | "snapshot">): void {
  answerAppend(core, message.from, false, 0, 0, 0);
}

export function onAppend(core: Core, message: MessageOf<"append">): void {
  core.follow(message.from);
  core.notePast(pastEnd(message));
  if (core.installing !== undefined) return; // The log is about to be replaced; the leader will send the entries again.
  const { log } = core;
  const { previousIndex, previousTerm, entries } = message;
  if (previousIndex < log.commit) {
    // The message is old or a duplicate. This log matches the leader's up to the commit index, so acknowledge that
    // index.
    answerAppend(core, message.from, true, log.commit, 0, 0);
    return;
  }
  // Check the term at the commit index too: it can differ if a majority's disks were rolled back. After a restart, that
  // term may not be loaded, and is assumed to match.
  const ownTerm = log.term(previousIndex) ?? (previousIndex === log.commit ? previousTerm : undefined);
  if (ownTerm !== previousTerm) {
    refuseAppend(core, message);
    return;
  }
  log.merge(entries);
  const lastIndex = previousIndex + entries.length;
  const commit = Math.min(message.commit, lastIndex);
  const isCommitNotice = entries.length === 0 && commit > log.commit && lastIndex <= core.acknowledged;
  log.commitTo(commit);
  // An append that only advances the commit index gets no response, because the response would repeat the last
  // acknowledgement. If that acknowledgement was lost, the leader sends another append after the next heartbeat.
  if (isCommitNotice) return;
  core.acknowledged = lastIndex;
  answerAppend(core, message.from, true, lastIndex, 0, 0);
}

/** The last entry that is committed or from an earlier term. A new leader may not know yet that the latter is committed. */
function pastEnd({ commit, entries, term }: MessageOf<"append">): LogIndex {
  let end = commit;
  for (const entry of entries) {
    if (entry.term === term) break;
    end = Math.max(end, entry.index);
  }
  return end;
}

/**
 * Rejects an append. The response hints where the two logs may match: at this log's last entry with index <=
 * `previousIndex` and term <= `previousTerm`. Entries with higher terms must conflict, so the leader can skip them all
 * in one step (paper §5.3, end).
 */
function refuseAppend(core: Core, message: MessageOf<"append">): void {
  const { log } = core;
  const found = log.lastAtMost(Math.min(message.previousIndex, log.lastIndex), message.previousTerm);
  const hintIndex = Math.max(found, log.commit);
  const hintTerm = log.term(hintIndex) ?? 0;
  answerAppend(core, message.from, false, message.previousIndex, hintIndex, hintTerm);
}

/** Queues the answer until pending log writes are synced, because acknowledged entries must be on disk (R8). */
function answerAppend(
  core: Core,
  to: bigint,
  accepted: boolean,
  index: LogIndex,
  hintIndex: LogIndex,
  hintTerm: number,
): void {
  core.sendAfterPersist.push({
    kind: "append-answer",
    from: core.id,
    to,
    term: core.term,
    accepted,
    index,
    hintIndex,
    hintTerm,
  });
}

export function onHeartbeat(core: Core, message: MessageOf<"heartbeat">): void {
  const { log } = core;
  const { commit, receipt } = message;
  // A heartbeat's commit index never exceeds what this member has acknowledged, so it is a receipt without a term.
  if (commit > log.lastIndex)
    throw new LostEntriesError(core.id, { acknowledged: commit, lastIndex: log.lastIndex });
  requireReceipt(core, receipt);
  core.follow(message.from);
  // An old copy of the log may end with entries that a leader has since replaced. They must not be committed.
  const isKnownToMatch = commit <= (receipt?.index ?? 0) || log.lastTerm === message.term;
  if (core.installing === undefined && isKnownToMatch) log.commitTo(commit);
  // The answer carries the term, so the term must be on disk first (R7). But the answer acknowledges no entries, so
  // it need not wait until entries are synced. Waiting would delay linearizable reads.
  const { persistedTerm } = log.unstable;
  const outbox = persistedTerm === core.term ? core.sendNow : core.sendAfterPersist;
  outbox.push({
    kind: "heartbeat-answer",
    from: core.id,
    to: message.from,
    term: core.term,
    readRound: message.readRound,
  });
}

/** Installs the leader's snapshot, unless the log already has the last entry that the snapshot includes (R14). */
export function onSnapshot(core: Core, message: MessageOf<"snapshot">): void {
  requireReceipt(core, message.receipt);
  core.follow(message.from);
  const { log } = core;
  const { position } = message;
  core.notePast(position.index);
  if (core.installing !== undefined) return; // Only one snapshot at a time (etcd #18055).
  if (position.index > log.commit && log.term(position.index) !== position.term) {
    core.installing = position;
    core.installOffered = true;
    return;
  }
  log.commitTo(position.index);
  answerAppend(core, message.from, true, log.commit, 0, 0);
}

/** Called once a snapshot has replaced the state. Resets the log and the configuration to match it (R14). */
export function finishInstall(core: Core, position: SnapshotPosition): void {
  core.installing = undefined;
  core.installOffered = false;
  core.log.resetTo(position);
  core.setConfiguration(position.configuration);
  if (core.leader !== 0n) answerAppend(core, core.leader, true, position.index, 0, 0);
}

export function abandonInstall(core: Core): void {
  core.installing = undefined;
  core.installOffered = false;
  if (core.leader === 0n) return;
  core.sendNow.push({
    kind: "snapshot-status",
    from: core.id,
    to: core.leader,
    term: core.term,
    ok: false,
  });
}

/**
 * The leader is transferring leadership to this member, so it campaigns immediately and skips the pre-vote. Voters
 * may grant this vote even though they still hear from the leader (thesis §3.10).
 */
export function onTimeoutNow(core: Core): void {
  if (core.mayCampaign) campaign(core, "transfer");
}
