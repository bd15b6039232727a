/**
 * The messages between members, besides those of Raft (`consensus/types.ts`). Most of them let a follower
 * reach the leader. Any message may be lost, repeated, delayed or out of order.
 */
import type { Message } from "../../consensus/types";
import type { LogIndex, MemberId, Term } from "../../base/ids";
import type { HistoryMark } from "../../state/digest";

interface Envelope {
  readonly from: MemberId;
  readonly to: MemberId;
}

/** The non-Raft messages between members. */
export type MemberMessage = Envelope &
  (
    | {
        /**
         * Forwards a batch of encoded commands to the leader of `term`. The leader accepts a batch at most once, and
         * only during that term. So if the sender applies an entry of a later term while a command is still unapplied,
         * that command is lost.
         */
        readonly kind: "propose";
        readonly term: Term;
        readonly incarnation: bigint;
        /** Number of the batch, counted from 1 in each process run (`incarnation`) of the sender. */
        readonly batch: number;
        readonly payloads: readonly Uint8Array[];
      }
    | {
        /** Refuses a forwarded batch. Its commands are not in the log and never will be. */
        readonly kind: "propose-refused";
        readonly term: Term;
        readonly incarnation: bigint;
        readonly batch: number;
        readonly reason: "not-leader" | "overloaded";
      }
    | {
        /**
         * Requests a read index. `context` identifies the request within the sender's process run
         * (`incarnation`).
         */
        readonly kind: "read-index";
        readonly incarnation: bigint;
        readonly context: number;
        /**
         * The sender's term. If it equals the leader's term, the request counts as a heartbeat response, which can save
         * a round of heartbeats (R13). Release 0.8.0 omits it until it has applied a raise of the feature level.
         */
        readonly term?: Term;
      }
    | {
        /**
         * Answers a request for a read index. The follower may serve the read once it has applied `index`. If `index`
         * is undefined, the request was refused, and the follower has to ask the next leader.
         */
        readonly kind: "read-index-answer";
        readonly incarnation: bigint;
        readonly context: number;
        readonly index: LogIndex | undefined;
      }
    | {
        /** An RPC between members, see `peer-calls.ts`. Only the sender and the handler know the format of `body`. */
        readonly kind: "call";
        readonly incarnation: bigint;
        readonly id: number;
        readonly method: string;
        readonly body: Uint8Array;
      }
    | {
        readonly kind: "call-answer";
        /**
         * The id of the caller's process run, copied from the call, so that a restarted caller ignores old
         * answers.
         */
        readonly incarnation: bigint;
        readonly id: number;
        /**
         * With "refused", the body is the name of an error in `base/errors.ts`. With
         * "failed", it is a text for the log.
         */
        readonly outcome: "ok" | "refused" | "failed";
        readonly body: Uint8Array;
      }
  );

/** The sender's history, and the index up to which it knows that a quorum has the same (`member/agreement/history.ts`). */
export interface SentHistory {
  readonly mark: HistoryMark;
  readonly agreedIndex: LogIndex;
}

/** All messages between members. `history` is set when a message is sent, if the sender has a digest. */
export type PeerMessage = (Message | MemberMessage) & { history?: SentHistory };
