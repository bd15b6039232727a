/** Raft as a deterministic state machine. Its caller is called the driver; `consensus/README.md` lists its duties. */
import { assert } from "../base/assert";
import { noMember, type LogIndex, type MemberId, type Term } from "../base/ids";
import { candidateAfterChange, onVoteAnswer, ownVotePersisted, startCampaign } from "./candidate";
import { changed } from "./configuration";
import { Core } from "./core";
import {
  abandonInstall,
  answerStaleLeader,
  finishInstall,
  onAppend,
  onHeartbeat,
  onLeaderEnded,
  onSnapshot,
  onTimeoutNow,
  tickWithoutLead,
} from "./follower";
import {
  leaderAfterChange,
  leaderOnAppendAnswer,
  leaderOnHeartbeatAnswer,
  maybeCommit,
  offerSnapshot,
  proposeChange,
  proposeCommands,
  readIndexWith,
  requestRead,
  requestTransfer,
  resign,
  snapshotSent,
  tickLeader,
} from "./leader";
import { wellFormed, type MessageKind, type MessageOf } from "./messages";
import type {
  BriefStatus,
  ConfigurationResult,
  ConsensusOptions,
  InitialState,
  ProgressStatus,
  ProposalResult,
  ReadResult,
  Role,
  Status,
  TransferResult,
} from "./options";
import { hasReady, takeReady, type Announced } from "./ready";
import { honorReceipts, receiptsOfVoters } from "./receipts";
import { feedFollower } from "./replication";
import type {
  Configuration,
  ConfigurationChange,
  Entry,
  Message,
  Ready,
  Receipts,
  SnapshotPosition,
} from "./types";
import type { Completion } from "./unstable";
import { onVoteRequest, refuseStaleVote } from "./vote";

export type * from "./options";
export type { Completion } from "./unstable";

type Handlers = { readonly [Kind in MessageKind]: (core: Core, message: MessageOf<Kind>) => void };

function ignore(): void {}

function impossible(core: Core, message: Message): void {
  assert(false, `the leader received ${message.kind} from ${message.from} in its own term ${core.term}`);
}

/**
 * The handlers that followers and candidates share. `step` has already handled messages with a lower or higher
 * term.
 */
const withoutLead: Handlers = {
  "pre-vote": onVoteRequest,
  vote: onVoteRequest,
  "pre-vote-answer": ignore,
  "vote-answer": ignore,
  append: onAppend,
  "append-answer": ignore,
  heartbeat: onHeartbeat,
  "heartbeat-answer": ignore,
  snapshot: onSnapshot,
  "snapshot-status": ignore,
  "timeout-now": ignore,
};

/** The handler for every kind of message in every role. The compiler demands one for each new kind. */
const handlers: { readonly [R in Role]: Handlers } = {
  follower: { ...withoutLead, "timeout-now": onTimeoutNow },
  "pre-candidate": { ...withoutLead, "pre-vote-answer": onVoteAnswer },
  candidate: { ...withoutLead, "vote-answer": onVoteAnswer },
  leader: {
    "pre-vote": onVoteRequest,
    vote: onVoteRequest,
    "pre-vote-answer": ignore,
    "vote-answer": ignore,
    append: impossible,
    "append-answer": leaderOnAppendAnswer,
    heartbeat: impossible,
    "heartbeat-answer": leaderOnHeartbeatAnswer,
    snapshot: impossible,
    "snapshot-status": (core, message) => snapshotSent(core, message.from, message.ok),
    "timeout-now": ignore,
  },
};

/**
 * Consensus of one member. Its methods take the input, and `ready()` returns what must be done. It never
 * waits, reads no clock and touches no file. The same calls with the same `Rng` give the same results.
 */
export class Raft {
  readonly #core: Core;
  readonly #announced: Announced = { role: "follower", term: 0, leader: noMember };

  constructor(options: ConsensusOptions, initial: InitialState) {
    this.#core = new Core(options, initial);
    this.#announced.term = this.#core.term;
  }

  /**
   * Call this at a steady rate. Ticks are Raft's only clock. If this member is the only voter, it campaigns at the
   * first tick.
   */
  tick(): void {
    this.#core.tickCommit();
    if (this.#core.role === "leader") tickLeader(this.#core);
    else tickWithoutLead(this.#core);
  }

  /**
   * Takes a message from another member. Malformed, misdirected and stale ones change nothing. Throws a
   * `LostEntriesError` if a leader shows that this member is outdated (R18).
   */
  step(message: Message): void {
    const core = this.#core;
    if (message.to !== core.id || message.from === core.id || !wellFormed(message)) return;
    if (message.term < core.term) {
      answerStale(core, message);
      return;
    }
    if (message.term > core.term && !enterTerm(core, message)) return;
    const handle = handlers[core.role][message.kind] as (core: Core, message: Message) => void;
    handle(core, message);
  }

  /**
   * Appends commands to the log. Works only on the leader. The new entries are persisted and sent with the next Ready.
   */
  propose(payloads: readonly Uint8Array[]): ProposalResult {
    return proposeCommands(this.#core, payloads);
  }

  proposeConfigurationChange(change: ConfigurationChange): ConfigurationResult {
    return proposeChange(this.#core, change);
  }

  /**
   * Requests a read index. Works only on the leader. `context` is a unique id for the request. Raft returns this id in
   * `Ready.reads` together with the index, or in `Ready.abandonedReads` if leadership is lost.
   */
  readIndex(context: number): ReadResult {
    return requestRead(this.#core, context);
  }

  /**
   * On the leader: returns a read index for `follower` without a round of heartbeats. `term` is the term of the
   * follower's request. This works only if the leader and that follower form a quorum, `term` is the current term, and
   * an entry is committed in it. Otherwise returns undefined; use {@link readIndex} then.
   */
  readIndexWith(follower: MemberId, term: Term): LogIndex | undefined {
    return readIndexWith(this.#core, follower, term);
  }

  /** Call this at the start, and whenever the recorded receipts may have changed, before the next campaign (R18). */
  setReceipts(receipts: Receipts): void {
    this.#core.receipts = receipts;
    honorReceipts(this.#core);
  }

  /** On the leader: the receipts that should replace the recorded ones. Empty on other members. */
  newestReceipts(): Receipts {
    return receiptsOfVoters(this.#core);
  }

  /** Makes a leader a follower, so that the others elect a new leader after their election timeout. */
  resign(): void {
    resign(this.#core);
  }

  /** Call this when the leader's process seems to have ended: its connections have closed, and new ones are refused. */
  leaderEnded(): void {
    onLeaderEnded(this.#core);
  }

  /**
   * Call this when `id` says that it was removed. If it is the only other voter, this member may have lost the commit
   * index of that removal in a crash, and could never be elected again. Of two voters both store every committed entry,
   * so the next change in this log must be committed.
   */
  otherVoterRemoved(id: MemberId): void {
    const { voters, id: self, log, role } = this.#core;
    const isPair = voters.length === 2 && id !== self && voters.includes(self) && voters.includes(id);
    if (isPair && role !== "leader") log.commitNextConfiguration();
  }

  transferLeader(to: MemberId): TransferResult {
    return requestTransfer(this.#core, to);
  }

  /** Campaigns now, with a pre-vote if so configured. Does nothing unless `Core.mayCampaign` is true. */
  campaign(): void {
    if (this.#core.mayCampaign) startCampaign(this.#core);
  }

  /** Whether `ready()` would return anything to do. */
  hasReady(): boolean {
    return hasReady(this.#core, this.#announced);
  }

  /** Returns what must be done now. Each item is returned once. */
  ready(): Ready {
    return takeReady(this.#core, this.#announced);
  }

  /** Call this when the batch from `Ready.persist` and all earlier batches are on disk. An unknown batch is ignored. */
  persisted(completion: Completion): void {
    const core = this.#core;
    const { unstable } = core.log;
    if (!unstable.complete(completion)) return;
    if (core.role === "leader") maybeCommit(core);
    else if (unstable.persistedTerm === core.term && unstable.persistedVote === core.id)
      ownVotePersisted(core);
  }

  /** Call this when the state machine has applied all entries up to `index`. */
  appliedTo(index: LogIndex): void {
    this.#core.log.appliedTo(index);
  }

  /**
   * Call this when the state machine applies a membership change, before calling `appliedTo` for that entry. Returns
   * the resulting configuration. An invalid change leaves the configuration unchanged, on every member alike.
   */
  applyConfiguration(change: ConfigurationChange): Configuration {
    const core = this.#core;
    const next = changed(core.configuration, change);
    if (next === undefined) return core.configuration;
    core.setConfiguration(next);
    if (core.role === "leader") leaderAfterChange(core);
    else if (core.role !== "follower") candidateAfterChange(core);
    return next;
  }

  /**
   * Supplies the log entries that Raft asked for in `Ready.wanted`, starting at index `low`. Pass an empty list if the
   * log no longer has them.
   */
  supplyEntries(low: LogIndex, entries: readonly Entry[]): void {
    const core = this.#core;
    const { leadership, log } = core;
    const trusted = log.agreesWith(entries);
    if (trusted) log.supply(low, entries);
    if (leadership === undefined) return;
    for (const follower of leadership.progress.values()) {
      if (follower.wantedLow !== low) continue;
      if (trusted) feedFollower(core, leadership, follower, entries);
      else {
        // The log was overwritten after these entries were read. Request the range again.
        follower.wantedLow = 0;
        leadership.flushDue = true;
      }
    }
  }

  /** Call this when the snapshot from `Ready.install` is durable and has replaced the member's state. */
  snapshotInstalled(position: SnapshotPosition): void {
    const core = this.#core;
    assert(
      core.installing?.index === position.index,
      `unexpected installation of snapshot ${position.index}`,
    );
    assert(core.installing.term === position.term, `snapshot ${position.index} has an unexpected term`);
    finishInstall(core, core.installing);
  }

  /**
   * Call this if the snapshot from `Ready.install` could not be received or installed. The member keeps its old state.
   */
  snapshotInstallFailed(position: SnapshotPosition): void {
    if (this.#core.installing?.index === position.index) abandonInstall(this.#core);
  }

  /**
   * Call this on the leader when the snapshot that `Ready.snapshotWanted` asked for is available. Raft then sends a
   * "snapshot" message to each follower that needs it. Call {@link reportSnapshot} when a follower's transfer ends.
   */
  snapshotAvailable(position: SnapshotPosition): void {
    offerSnapshot(this.#core, position);
  }

  /** Call this on the leader when a snapshot transfer to member `to` has succeeded or failed. */
  reportSnapshot(to: MemberId, ok: boolean): void {
    snapshotSent(this.#core, to, ok);
  }

  /**
   * Call this when the log was compacted up to and including `index`. `term` is the term of the entry at `index`. Raft
   * uses `term` only if it cannot look that term up in memory.
   */
  compactTo(index: LogIndex, term?: Term): void {
    this.#core.log.compactTo(index, term);
  }

  /** The term of an entry. Undefined if the log does not have it, or if that term is not in memory. */
  termAt(index: LogIndex): Term | undefined {
    return this.#core.log.term(index);
  }

  /** The status without the replication progress of followers. Cheap enough to be called often. */
  briefStatus(): BriefStatus {
    const core = this.#core;
    const { leadership, log } = core;
    return {
      id: core.id,
      role: core.role,
      term: core.term,
      vote: core.vote,
      leader: core.leader,
      commit: log.commit,
      applied: log.applied,
      persisted: log.unstable.persisted,
      lastIndex: log.lastIndex,
      lastTerm: log.lastTerm,
      startIndex: log.startIndex,
      configuration: core.configuration,
      transferee: leadership?.transferee ?? noMember,
      isHandingOver: core.isHandingOver && core.leader === noMember,
      backlogEnd: core.backlogEnd,
      outdated: core.outdated,
    };
  }

  status(): Status {
    const { leadership } = this.#core;
    return {
      ...this.briefStatus(),
      progress: leadership === undefined ? [] : Array.from(leadership.progress.values(), progressStatus),
    };
  }
}

function progressStatus(progress: {
  readonly id: MemberId;
  readonly learner: boolean;
  readonly state: ProgressStatus["state"];
  readonly match: LogIndex;
  readonly next: LogIndex;
  readonly recentlyActive: boolean;
  readonly inflights: { readonly bytes: number; readonly count: number };
}): ProgressStatus {
  const { id, learner, state, match, next, recentlyActive, inflights } = progress;
  return {
    id,
    learner,
    state,
    match,
    next,
    inflightBytes: inflights.bytes,
    inflightMessages: inflights.count,
    recentlyActive,
  };
}

/**
 * Handles a message from an earlier term. A request gets a response, so that its sender learns the current term (R12).
 * A stale response is dropped.
 */
function answerStale(core: Core, message: Message): void {
  switch (message.kind) {
    case "append":
    case "heartbeat":
    case "snapshot":
      answerStaleLeader(core, message);
      return;
    case "pre-vote":
    case "vote":
      refuseStaleVote(core, message);
      return;
  }
}

/**
 * Called for a message with a higher term than this member's. Enters that term if necessary. Returns false
 * when the message must be ignored.
 */
function enterTerm(core: Core, message: Message): boolean {
  switch (message.kind) {
    case "pre-vote":
      return !core.hearsLeader;
    case "vote":
      // R11: a member that has recently heard from the leader ignores vote requests, except for a leader transfer.
      if (core.hearsLeader && !message.transfer) return false;
      core.becomeFollower(message.term, noMember);
      core.isHandingOver = message.transfer;
      return true;
    case "pre-vote-answer":
      // A granted pre-vote carries the term of an election that has not started yet, so do not adopt that term.
      if (message.granted) return true;
      core.becomeFollower(message.term, noMember);
      return true;
    case "append":
    case "heartbeat":
    case "snapshot":
      core.becomeFollower(message.term, message.from);
      return true;
    default: {
      // A voter's answer from the new term can reach the old leader before the transferee's vote request does.
      const isHandingOver = (core.leadership?.transferee ?? noMember) !== noMember;
      core.becomeFollower(message.term, noMember);
      core.isHandingOver = isHandingOver;
      return true;
    }
  }
}
