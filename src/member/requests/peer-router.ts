/** Routes each message from a peer to its handler: Raft, forwarded proposals, read indexes or peer calls. */
import type { ConfirmedRead, Message } from "../../consensus/types";
import { type MemberId, noMember } from "../../base/ids";
import type { Uses } from "../parts";
import { ReceivedProposals } from "./received-proposals";
import { PeerCalls } from "./peer-calls";
import type { LogClock } from "../log-clock";
import type { PeerMessage } from "./peer-message";
import type { Peers } from "../ports";
import type { Proposals } from "./proposals";
import { ReadIndexRequests } from "./read-index-requests";
import type { Reads } from "./reads";

interface PeerRouterParts extends Uses<"self" | "incarnation" | "clock" | "peers" | "raft"> {
  readonly logClock: LogClock;
  readonly history: Pick<Peers, "send">;
  /** While this is false, the proposals and reads of this member stay queued. */
  readonly mayAnswer: () => boolean;
  readonly proposals: Proposals;
  readonly reads: Reads;
  readonly leader: () => MemberId;
  readonly members: () => readonly { readonly ID: MemberId; readonly name: string }[];
  /** Whether this member, as the leader, accepts no more forwarded proposals for now. */
  readonly overloaded: () => boolean;
  /** Whether the disk of the log is full. This member then transfers leadership if it can. */
  readonly stuck: () => boolean;
  readonly electionTimeoutMs: number;
}

/**
 * While the leader's disk is full, forwarded proposals wait up to this many election timeouts and are then refused.
 * The wait gives the leader time to transfer leadership.
 */
const stuckElectionTimeouts = 3;

export class PeerRouter {
  readonly calls: PeerCalls;
  readonly #forwarded: ReceivedProposals;
  readonly #readIndexRequests: ReadIndexRequests;

  constructor(private readonly parts: PeerRouterParts) {
    const { peers, reads, electionTimeoutMs } = parts;
    const stuckMaxMs = stuckElectionTimeouts * electionTimeoutMs;
    const send = (message: PeerMessage) => parts.history.send([message]);
    this.calls = new PeerCalls({ ...parts, send: (message) => peers.send([message]) });
    this.#forwarded = new ReceivedProposals({ ...parts, stuckMaxMs, send });
    this.#readIndexRequests = new ReadIndexRequests({
      ...parts,
      nextContext: () => reads.nextContext(),
      send,
    });
  }

  /** Handles a message. Ignores answers to requests that this member sent before its last restart. */
  receive(message: PeerMessage): void {
    const { incarnation, raft, proposals, reads, clock } = this.parts;
    switch (message.kind) {
      case "propose":
        return this.#forwarded.receive(message);
      case "propose-refused":
        if (message.incarnation !== incarnation) return;
        return proposals.refused(message.from, message.batch, message.reason);
      case "read-index":
        return this.#readIndexRequests.receive(message);
      case "read-index-answer":
        if (message.incarnation !== incarnation) return;
        if (message.index === undefined) reads.refused(message.context, clock.monotonicMs());
        else reads.confirmed(message.context, message.index);
        return;
      case "call":
      case "call-answer":
        return this.calls.receive(message);
      case "pre-vote":
        // Raft ignores pre-votes while it thinks that the leader is alive. So first check whether the leader has
        // exited.
        this.checkLeader();
        return raft.step(message);
      default:
        raft.step(message satisfies Message);
    }
  }

  /**
   * Called at the start of each turn of the consensus loop. Passes queued proposals and reads to Raft, or sends
   * them to the leader.
   */
  submitQueued(): void {
    const { self: from, incarnation, clock, history, raft, proposals, reads } = this.parts;
    this.#forwarded.propose();
    if (!this.parts.mayAnswer()) return;
    proposals.proposeQueued(raft, (to, term, batch, payloads) =>
      history.send([{ kind: "propose", from, to, term, incarnation, batch, payloads }]),
    );
    if (!reads.waiting) return;
    reads.requestIndex(raft, clock.monotonicMs(), (to, context, term) =>
      history.send([{ kind: "read-index", from, to, incarnation, context, term }]),
    );
  }

  /** Tells Raft when the leader's process has ended (R17). */
  checkLeader(): void {
    const { peers, raft } = this.parts;
    const { leader, role } = raft.briefStatus();
    if (role !== "follower" || leader === noMember) return;
    if (peers.isAbsent?.(leader) === true && peers.activeSinceMs(leader) === undefined) raft.leaderEnded();
  }

  confirmed(confirmed: readonly ConfirmedRead[]): void {
    const { reads } = this.parts;
    for (const { context, index } of confirmed) {
      if (!this.#readIndexRequests.confirmed(context, index)) reads.confirmed(context, index);
    }
  }

  abandoned(contexts: readonly number[]): void {
    const { reads } = this.parts;
    for (const context of contexts) {
      if (!this.#readIndexRequests.abandoned(context)) reads.abandoned(context);
    }
  }

  /** Called when the role, the term or the leader changed. */
  stateChanged(): void {
    this.#forwarded.stateChanged();
  }
}
