/**
 * The leader takes proposals, replicates and commits them, and confirms reads. It steps down if it loses its quorum.
 */
import { assert } from "../base/assert";
import { emptyBytes } from "../base/bytes";
import { noMember, type LogIndex, type MemberId, type Term } from "../base/ids";
import { changed } from "./configuration";
import { encodeConfigurationChange } from "./configuration-change";
import type { Core } from "./core";
import { Leadership } from "./leadership";
import type { MessageOf } from "./messages";
import type { ConfigurationResult, ProposalResult, ReadResult, TransferResult } from "./options";
import { isVoter, quorumHolds, quorumIndex } from "./quorum";
import { honorReceipts, newestReceipt } from "./receipts";
import { flushAppends } from "./replication";
import type { ConfigurationChange, SnapshotPosition } from "./types";

/** Returns the leader-only state. Throws if this member is not the leader. */
function leadershipOf(core: Core): Leadership {
  assert(core.leadership !== undefined, () => `member ${core.id} is a ${core.role}, not the leader`);
  return core.leadership;
}

/**
 * Called when the election is won. The leader first appends an empty entry (thesis §6.4), because it can commit older
 * entries only by committing an entry of its own term.
 */
export function becomeLeader(core: Core, { honorsReceipts }: Pick<Leadership, "honorsReceipts">): void {
  assert(core.role === "candidate", `a ${core.role} cannot become leader`);
  const { log } = core;
  const leadership = new Leadership(honorsReceipts);
  core.role = "leader";
  core.leader = core.id;
  core.electionElapsed = 0;
  core.votes.clear();
  core.outdated = [];
  core.leadership = leadership;
  leadership.follow(core.configuration, core.id, log.lastIndex, core.options);
  honorReceipts(core);
  leadership.pendingConfigurationIndex = log.lastIndex;
  leadership.openingIndex = log.push(core.term, "command", emptyBytes);
  leadership.uncommittedBytes = log.bytesBetween(log.commit + 1, log.lastIndex);
  leadership.flushDue = true;
}

/** R13: whether an entry of the leader's own term is committed. */
export function committedInTerm(core: Core): boolean {
  return core.leadership !== undefined && core.log.commit >= core.leadership.openingIndex;
}

export function tickLeader(core: Core): void {
  const leadership = leadershipOf(core);
  core.electionElapsed++;
  if (leadership.transferee !== noMember) {
    leadership.transferElapsed++;
    if (leadership.transferElapsed >= core.options.electionTicks) leadership.transferee = noMember;
  }
  if (core.electionElapsed >= core.options.electionTicks) {
    core.electionElapsed = 0;
    if (core.options.checkQuorum && !checkQuorum(core, leadership)) {
      core.becomeFollower(core.term, noMember);
      return;
    }
  }
  leadership.heartbeatElapsed++;
  if (leadership.heartbeatElapsed >= core.options.heartbeatTicks) {
    leadership.heartbeatElapsed = 0;
    for (const follower of leadership.progress.values()) follower.lossCheckDue = true;
    sendHeartbeats(core, leadership, true);
  }
}

/** Whether a quorum of voters was heard since the last check (thesis §6.2). */
function checkQuorum(core: Core, leadership: Leadership): boolean {
  const { progress } = leadership;
  const heard = quorumHolds(core.voters, (id) => id === core.id || progress.get(id)!.recentlyActive);
  for (const follower of progress.values()) follower.recentlyActive = false;
  return heard;
}

/**
 * Sends heartbeats. A heartbeat's commit index never exceeds the follower's match index. Heartbeats that only confirm
 * reads skip the learners, because learners do not count towards a quorum.
 */
function sendHeartbeats(core: Core, leadership: Leadership, learnersToo: boolean): void {
  const readRound = leadership.reads.round;
  for (const follower of leadership.progress.values()) {
    if (follower.learner && !learnersToo) continue;
    const commit = Math.min(follower.match, core.log.commit);
    follower.sentCommit = Math.max(follower.sentCommit, commit);
    core.sendNow.push({
      kind: "heartbeat",
      from: core.id,
      to: follower.id,
      term: core.term,
      commit,
      readRound,
      receipt: newestReceipt(core, follower),
    });
  }
}

export function proposeCommands(core: Core, payloads: readonly Uint8Array[]): ProposalResult {
  const { leadership, log, term } = core;
  if (leadership === undefined) return refuseFollower(core);
  if (leadership.transferee !== noMember) return { ok: false, reason: "transferring", leader: core.leader };
  const before = log.tailBytes;
  if (!admits(core, leadership, payloads)) return { ok: false, reason: "overloaded", leader: core.leader };
  const firstIndex = log.lastIndex + 1;
  for (let i = 0; i < payloads.length; i++) log.push(term, "command", payloads[i]!);
  leadership.uncommittedBytes += log.tailBytes - before;
  leadership.flushDue = true;
  return { ok: true, firstIndex, term };
}

/**
 * Whether the proposals fit within `uncommittedBytesMax`. Always true when nothing is uncommitted, so that a
 * proposal larger than the limit is not refused forever.
 */
function admits(core: Core, leadership: Leadership, payloads: readonly Uint8Array[]): boolean {
  if (leadership.uncommittedBytes === 0) return true;
  let bytes = leadership.uncommittedBytes;
  for (let i = 0; i < payloads.length; i++) bytes += payloads[i]!.length;
  return bytes <= core.options.uncommittedBytesMax;
}

function refuseFollower(core: Core): {
  readonly ok: false;
  readonly reason: "no-leader" | "not-leader";
  readonly leader: MemberId;
} {
  return { ok: false, reason: core.leader === noMember ? "no-leader" : "not-leader", leader: core.leader };
}

/**
 * Proposes a membership change. R9: only one change may be pending, and the leader must first have committed an entry
 * of its own term.
 */
export function proposeChange(core: Core, change: ConfigurationChange): ConfigurationResult {
  const { leadership, log, leader } = core;
  if (leadership === undefined) return refuseFollower(core);
  if (leadership.transferee !== noMember) return { ok: false, reason: "transferring", leader };
  if (!committedInTerm(core)) return { ok: false, reason: "not-ready", leader };
  if (log.applied < leadership.pendingConfigurationIndex)
    return { ok: false, reason: "pending-change", leader };
  if (changed(core.configuration, change) === undefined) return { ok: false, reason: "invalid", leader };
  const before = log.tailBytes;
  const firstIndex = log.push(core.term, "configuration", encodeConfigurationChange(change));
  leadership.uncommittedBytes += log.tailBytes - before;
  leadership.pendingConfigurationIndex = firstIndex;
  leadership.flushDue = true;
  return { ok: true, firstIndex, term: core.term };
}

export function requestRead(core: Core, context: number): ReadResult {
  if (core.leadership === undefined) return refuseFollower(core);
  core.leadership.reads.add(context);
  core.leadership.flushDue = true;
  return { ok: true };
}

/**
 * Returns a read index without a round of heartbeats, if the leader and `follower` together form a quorum (R13). The
 * follower sent its read index request in `term`, after its reads began. So a quorum was still in `term` when those
 * reads began, and no newer leader can have existed then.
 */
export function readIndexWith(core: Core, follower: MemberId, term: Term): LogIndex | undefined {
  if (term !== core.term || !committedInTerm(core)) return undefined;
  return quorumHolds(core.voters, (id) => id === core.id || id === follower) ? core.log.commit : undefined;
}

/**
 * Hands leadership to another voter (thesis §3.10). If a transfer is in progress, `to` replaces its target. Repeating a
 * request with the same target has no effect.
 */
export function requestTransfer(core: Core, to: MemberId): TransferResult {
  const { leadership } = core;
  if (leadership === undefined) return refuseFollower(core);
  if (to === core.id || !isVoter(core.voters, to))
    return { ok: false, reason: "invalid", leader: core.leader };
  if (leadership.transferee === to) return { ok: true };
  leadership.transferee = to;
  leadership.transferElapsed = 0;
  const target = leadership.progress.get(to)!;
  if (target.match === core.log.lastIndex) sendTimeoutNow(core, to);
  else {
    target.appendDue = true;
    leadership.flushDue = true;
  }
  return { ok: true };
}

/** After resigning, a member lets this many election timeouts pass before its own timeout starts. */
const abstainTimeouts = 4;

/**
 * Steps down without a successor. This member has the longest log and would win the next election, so it campaigns only
 * if the others fail to elect a leader.
 */
export function resign(core: Core): void {
  if (core.role !== "leader") return;
  core.becomeFollower(core.term, noMember);
  core.electionElapsed = -abstainTimeouts * core.options.electionTicks;
}

function sendTimeoutNow(core: Core, to: MemberId): void {
  core.sendNow.push({ kind: "timeout-now", from: core.id, to, term: core.term });
}

export function leaderOnAppendAnswer(core: Core, message: MessageOf<"append-answer">): void {
  const leadership = leadershipOf(core);
  const follower = leadership.progress.get(message.from);
  if (follower === undefined) return;
  follower.recentlyActive = true;
  const { log } = core;
  leadership.flushDue = true;
  if (!message.accepted) {
    // The two logs cannot match beyond `hintIndex`. Up to that index, the follower has no term above `hintTerm`. So the
    // leader's entries with a higher term cannot match either, and the next probe skips them.
    const hint =
      message.hintTerm > 0 ? log.lastAtMost(message.hintIndex, message.hintTerm) : message.hintIndex;
    follower.refused(message.index, hint);
    return;
  }
  if (message.index > log.lastIndex) return; // The follower cannot have entries that were never sent.
  const advanced = follower.acknowledged(message.index);
  switch (follower.state) {
    case "probe":
      if (message.index >= follower.match) follower.becomeReplicate();
      break;
    case "replicate":
      follower.inflights.freeTo(message.index);
      break;
    case "snapshot":
      if (advanced && follower.match >= log.startIndex) follower.becomeReplicate();
      break;
  }
  if (!advanced) return;
  maybeCommit(core);
  if (leadership.transferee === follower.id && follower.match === log.lastIndex)
    sendTimeoutNow(core, follower.id);
}

export function leaderOnHeartbeatAnswer(core: Core, message: MessageOf<"heartbeat-answer">): void {
  const leadership = leadershipOf(core);
  const follower = leadership.progress.get(message.from);
  if (follower === undefined) return;
  follower.recentlyActive = true;
  // The follower is reachable, so another probe may be sent. The response to that probe will show whether earlier
  // appends were lost.
  follower.probeSent = false;
  // Under load some entries are always unacknowledged, and every read round sends heartbeats. `lossCheckDue` keeps
  // those from each causing an empty append.
  if (follower.state === "probe" || (follower.lossCheckDue && follower.match < core.log.lastIndex)) {
    follower.lossCheckDue = false;
    follower.appendDue = true;
    leadership.flushDue = true;
  }
  if (message.readRound > leadership.reads.round) return; // There was no such round.
  follower.readRound = Math.max(follower.readRound, message.readRound);
  confirmReads(core, leadership);
}

/**
 * R13: the reads of a round are confirmed once a quorum has answered a heartbeat that was sent after the
 * round began.
 */
function confirmReads(core: Core, leadership: Leadership): void {
  const { reads, progress } = leadership;
  if (!reads.underWay) return;
  const round = reads.round;
  if (!quorumHolds(core.voters, (id) => id === core.id || progress.get(id)!.readRound >= round)) return;
  core.confirmedReads.push(...reads.confirm());
  if (reads.anyWaiting) leadership.flushDue = true;
}

/**
 * Commits the entries that a quorum has on disk, if the last of them is of the leader's own term (R6, Figure
 * 8 of the paper). The leader's own copy counts only once it is on disk (R8).
 */
export function maybeCommit(core: Core): void {
  const leadership = leadershipOf(core);
  const { log } = core;
  const { progress } = leadership;
  const persisted = log.unstable.persisted;
  const index = quorumIndex(core.voters, (id) => (id === core.id ? persisted : progress.get(id)!.match));
  if (index <= log.commit || log.term(index) !== core.term) return;
  leadership.uncommittedBytes -= log.bytesBetween(log.commit + 1, index);
  log.commitTo(index);
  leadership.flushDue = true;
}

/**
 * Sends the appends that followers need and the heartbeats that reads need. Runs once per Ready, so that many
 * requests share one message.
 */
export function flushLeader(core: Core): void {
  const leadership = leadershipOf(core);
  leadership.flushDue = false;
  const { reads } = leadership;
  if (reads.anyWaiting && !reads.underWay && committedInTerm(core)) {
    reads.begin(core.log.commit);
    if (core.alone) core.confirmedReads.push(...reads.confirm());
    else sendHeartbeats(core, leadership, false);
  }
  for (const follower of leadership.progress.values()) flushAppends(core, leadership, follower);
}

/** Offers the snapshot at `position` to every follower that waits for one. */
export function offerSnapshot(core: Core, position: SnapshotPosition): void {
  const { leadership } = core;
  if (leadership === undefined) return;
  leadership.snapshotAwaited = false;
  assert(position.index <= core.log.applied, `snapshot index ${position.index} is beyond the applied index`);
  for (const follower of leadership.progress.values()) {
    if (follower.state !== "snapshot" || follower.snapshotIndex !== 0) continue;
    if (position.index < core.log.startIndex || position.index <= follower.match) {
      // This snapshot cannot help the follower. Either the leader has compacted the entries that follow the snapshot,
      // or the follower's log already reaches the snapshot's index.
      follower.becomeProbe(follower.match + 1);
      leadership.flushDue = true;
      continue;
    }
    follower.snapshotIndex = position.index;
    follower.learned = { index: position.index, term: position.term };
    // A snapshot would bring an outdated member up to date, so the member must check its receipt first (R18).
    const receipt = newestReceipt(core, follower);
    core.sendNow.push({
      kind: "snapshot",
      from: core.id,
      to: follower.id,
      term: core.term,
      position,
      receipt,
    });
  }
}

/**
 * Called when a snapshot transfer has succeeded or failed. The follower returns to the probe state, and gets
 * the next append after it answers a heartbeat.
 */
export function snapshotSent(core: Core, to: MemberId, ok: boolean): void {
  const follower = core.leadership?.progress.get(to);
  if (follower === undefined || follower.state !== "snapshot" || follower.snapshotIndex === 0) return;
  follower.becomeProbe(ok ? follower.snapshotIndex + 1 : follower.match + 1);
  follower.probeSent = true;
  follower.appendDue = false;
}

/**
 * The leader applied a membership change. Followers and majorities change, and the leader itself may have
 * been removed.
 */
export function leaderAfterChange(core: Core): void {
  const leadership = leadershipOf(core);
  leadership.follow(core.configuration, core.id, core.log.lastIndex, core.options);
  if (!isVoter(core.voters, core.id)) {
    // A removed leader leads until it applies the change (thesis §4.2.2). It tells the others what is
    // committed, then steps down.
    sendHeartbeats(core, leadership, true);
    core.becomeFollower(core.term, noMember);
    return;
  }
  if (leadership.transferee !== noMember && !isVoter(core.voters, leadership.transferee))
    leadership.transferee = noMember;
  maybeCommit(core);
  confirmReads(core, leadership);
  leadership.flushDue = true;
}
