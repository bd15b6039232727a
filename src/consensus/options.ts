/** The options and the initial state of consensus, the results of its calls, and its status. */
import type { LogIndex, MemberId, Term } from "../base/ids";
import type { Rng } from "../base/rng";
import type { Configuration, Entry, HardState } from "./types";

export interface ConsensusOptions {
  readonly id: MemberId;
  /** The minimum election timeout, in ticks. Each actual timeout is random, between this value and twice as much. */
  readonly electionTicks: number;
  readonly heartbeatTicks: number;
  readonly preVote: boolean;
  readonly checkQuorum: boolean;
  /** Approximate limit on the entry bytes in one append message. An entry above the limit is sent alone. */
  readonly appendBytesMax: number;
  /** Limits on the unacknowledged append messages to one follower: their total size, and their number. */
  readonly inflightBytesMax: number;
  readonly inflightMessagesMax: number;
  /** Limit on the bytes of log entries kept in memory. Raft requests older entries through `Ready.wanted`. */
  readonly tailBytesMax: number;
  /** Proposals are refused while the uncommitted entries total more than this many bytes. */
  readonly uncommittedBytesMax: number;
  readonly rng: Rng;
}

/** What a member starts with, as read from its log and its state. */
export interface InitialState {
  readonly hardState: HardState;
  /** The configuration after the entry at `applied`. */
  readonly configuration: Configuration;
  readonly start: { readonly index: LogIndex; readonly term: Term };
  /** The newest entries. They must include every entry after index `max(hardState.commit, applied)`. */
  readonly tail: readonly Entry[];
  readonly lastIndex: LogIndex;
  readonly applied: LogIndex;
}

export type Role = "follower" | "pre-candidate" | "candidate" | "leader";

export interface Refusal<Reason extends string> {
  readonly ok: false;
  readonly reason: Reason;
  /** The leader as far as this member knows, or `noMember`. */
  readonly leader: MemberId;
}
export interface Accepted {
  readonly ok: true;
  readonly firstIndex: LogIndex;
  readonly term: Term;
}
export type ProposalResult = Accepted | Refusal<"no-leader" | "not-leader" | "transferring" | "overloaded">;
export type ConfigurationResult =
  | Accepted
  | Refusal<"no-leader" | "not-leader" | "transferring" | "pending-change" | "not-ready" | "invalid">;
export type ReadResult = { readonly ok: true } | Refusal<"no-leader" | "not-leader">;
export type TransferResult = { readonly ok: true } | Refusal<"no-leader" | "not-leader" | "invalid">;

/** What the leader knows about another member. */
export interface ProgressStatus {
  readonly id: MemberId;
  readonly learner: boolean;
  readonly state: "probe" | "replicate" | "snapshot";
  readonly match: LogIndex;
  readonly next: LogIndex;
  readonly inflightBytes: number;
  readonly inflightMessages: number;
  readonly recentlyActive: boolean;
}

/** The consensus status of a member, without the replication progress of followers. */
export interface BriefStatus extends HardState {
  readonly id: MemberId;
  readonly role: Role;
  readonly leader: MemberId;
  readonly applied: LogIndex;
  readonly persisted: LogIndex;
  readonly lastIndex: LogIndex;
  readonly lastTerm: Term;
  readonly startIndex: LogIndex;
  readonly configuration: Configuration;
  /** The member that leadership is being handed to, or `noMember`. */
  readonly transferee: MemberId;
  /** True while there is no leader only because of the election that a leadership transfer has started. */
  readonly isHandingOver: boolean;
  /** The last entry that this member has to catch up on, or had to. See `member/backlog.ts`. */
  readonly backlogEnd: LogIndex;
  /** The members that elections have shown to be outdated since there last was a leader. It may include this member. */
  readonly outdated: readonly MemberId[];
}

export interface Status extends BriefStatus {
  /** On a leader, the replication progress of each of the other members. Empty if this member is not the leader. */
  readonly progress: readonly ProgressStatus[];
}
