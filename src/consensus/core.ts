/**
 * The state that all roles share, and the transitions that any role can make. Each role has a file of its
 * own.
 */
import { assert } from "../base/assert";
import { noMember, type LogIndex, type MemberId, type Term } from "../base/ids";
import type { Leadership } from "./leadership";
import { Log } from "./log";
import type { ConsensusOptions, InitialState, Role } from "./options";
import { isAlone, isVoter, type Voters } from "./quorum";
import type { Configuration, ConfirmedRead, HardState, Message, Receipts, SnapshotPosition } from "./types";

/** "outdated" is a vote that was granted by a member whose log lacks its receipt (R18). */
export type Vote = "granted" | "outdated" | "refused";

export class Core {
  readonly options: ConsensusOptions;
  readonly id: MemberId;
  readonly log: Log;

  role: Role = "follower";
  term: Term;
  /** For whom this member voted in `term`. */
  vote: MemberId;
  leader: MemberId = noMember;
  /** The index of the last entry that this follower acknowledged to its current leader. */
  acknowledged: LogIndex = 0;
  /** See `Status`. These two are only reported, and no decision of Raft depends on them. */
  backlogEnd: LogIndex;
  isHandingOver = false;
  /** Present only while this member leads. */
  leadership: Leadership | undefined;
  /**
   * Votes received in the current campaign. The member's own vote is added only after it is persisted. Its own pre-vote
   * is added immediately.
   */
  votes = new Map<MemberId, Vote>();
  /** The receipts that the cluster has recorded, as far as this member has applied them. */
  receipts: Receipts = new Map();
  /** See `BriefStatus.outdated`. It is only reported. */
  outdated: readonly MemberId[] = [];

  configuration: Configuration;

  /**
   * Ticks since a follower last heard from the leader, since a candidate began its campaign, or since a leader last
   * checked its quorum.
   */
  electionElapsed = 0;
  electionTimeout = 0;

  /**
   * The snapshot that is being installed. Meanwhile this member appends nothing to its log and does not
   * campaign.
   */
  installing: SnapshotPosition | undefined;

  // Output that is collected here until the next Ready takes it.
  sendNow: Message[] = [];
  sendAfterPersist: Message[] = [];
  confirmedReads: ConfirmedRead[] = [];
  abandonedReads: number[] = [];
  installOffered = false;

  /** The hard state that was last returned in a Ready, to be written to disk. */
  handedHardState: HardState;
  /**
   * True if the next Ready must persist the commit index, even if it has no entries to persist. Set by `tickCommit`.
   */
  commitDue = false;
  #commitElapsed = 0;
  /** Before the restart, this member may have applied the entries up to here, and known the receipts in them. */
  readonly #commitAtStart: LogIndex;

  constructor(options: ConsensusOptions, initial: InitialState) {
    const { hardState, configuration } = initial;
    assert(options.id !== noMember, "the member ID is missing");
    assert(options.heartbeatTicks > 0, "heartbeatTicks must be positive");
    assert(options.electionTicks > options.heartbeatTicks, "electionTicks must exceed heartbeatTicks");
    assert(options.appendBytesMax > 0, "appendBytesMax must be positive");
    assert(
      options.inflightBytesMax >= options.appendBytesMax,
      "inflightBytesMax must be at least appendBytesMax",
    );
    assert(options.inflightMessagesMax > 0, "inflightMessagesMax must be positive");
    this.options = options;
    this.id = options.id;
    this.log = new Log(initial, options.tailBytesMax);
    // After a crash, the entries of a batch may be on disk while its hard state is not. The log's last term can then be
    // higher than the hard state's term. This member cannot have voted in the higher term, because a vote is sent only
    // after the hard state is on disk.
    const behind = this.log.lastTerm > hardState.term;
    this.term = behind ? this.log.lastTerm : hardState.term;
    this.vote = behind ? noMember : hardState.vote;
    this.backlogEnd = this.log.lastIndex;
    this.#commitAtStart = this.log.commit;
    this.configuration = configuration;
    this.handedHardState = hardState;
    this.#drawElectionTimeout();
  }

  get alone(): boolean {
    return isAlone(this.voters, this.id);
  }

  /**
   * Only a voter may campaign, and not while it leads, installs a snapshot, has a committed membership change to apply
   * (R10), or replays entries that may contain receipts (R18). A sole voter needs no receipts.
   */
  get mayCampaign(): boolean {
    if (this.role === "leader" || this.installing !== undefined) return false;
    if (this.log.applied < this.#commitAtStart && !this.alone) return false;
    return isVoter(this.voters, this.id) && !this.log.hasUnappliedConfiguration;
  }

  /** True if a leader was heard within the minimum election timeout. Vote requests are then ignored (R11). */
  get hearsLeader(): boolean {
    return (
      this.options.checkQuorum &&
      this.leader !== noMember &&
      this.electionElapsed < this.options.electionTicks
    );
  }

  get voters(): Voters {
    return this.configuration.voters;
  }

  setConfiguration(configuration: Configuration): void {
    this.configuration = configuration;
  }

  restartElectionTimer(): void {
    this.electionElapsed = 0;
    this.#drawElectionTimeout();
  }

  #drawElectionTimeout(): void {
    const { rng, electionTicks } = this.options;
    this.electionTimeout = electionTicks + rng.below(electionTicks);
  }

  becomeFollower(term: Term, leader: MemberId): void {
    assert(term >= this.term, () => `term would decrease from ${this.term} to ${term}`);
    if (term > this.term) {
      this.term = term;
      this.vote = noMember;
    }
    this.role = "follower";
    this.leader = leader;
    this.isHandingOver = false;
    this.acknowledged = 0;
    this.votes.clear();
    if (this.leadership !== undefined) {
      this.abandonedReads.push(...this.leadership.reads.abandon());
      this.leadership = undefined;
    }
    this.restartElectionTimer();
  }

  /** The entries up to `index` belong to the past. If the log lacks any of them, this member has to catch up. */
  notePast(index: LogIndex): void {
    if (index > this.log.lastIndex) this.backlogEnd = Math.max(this.backlogEnd, index);
  }

  /** Accepts the sender of a message as the leader of the current term. */
  follow(leader: MemberId): void {
    if (this.role !== "follower") this.becomeFollower(this.term, leader);
    assert(
      this.leader === noMember || this.leader === leader,
      () => `members ${this.leader} and ${leader} are both leader in term ${this.term}`,
    );
    this.leader = leader;
    this.electionElapsed = 0;
    if (this.outdated.length > 0) this.outdated = [];
  }

  /** Notes what an election has shown about the log of member `id`. */
  noteOutdated(id: MemberId, isOutdated: boolean): void {
    const others = this.outdated.filter((other) => other !== id);
    this.outdated = isOutdated ? [...others, id] : others;
  }

  /**
   * Sets `commitDue` if a new commit index has waited a whole heartbeat interval to be persisted. Usually the index is
   * persisted sooner, together with new entries.
   */
  tickCommit(): void {
    if (this.log.durableCommit <= this.handedHardState.commit) return;
    this.#commitElapsed++;
    if (this.#commitElapsed < this.options.heartbeatTicks) return;
    this.#commitElapsed = 0;
    this.commitDue = true;
  }
}
