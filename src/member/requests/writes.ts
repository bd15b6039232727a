/**
 * Proposes writes and returns their results. A follower with a full disk cannot apply entries, so it cannot compute
 * results. Such a follower asks the leader to perform each write and to send back the result.
 */
import { assert } from "../../base/assert";
import { refuse, refuseApplied } from "../../base/errors";
import type { MemberId, Term } from "../../base/ids";
import { committedUnappliedMax } from "../../base/limits";
import { type ApplyBacklogTime, waitIn } from "../../base/trace";
import type { Command } from "../../proto/gen/keelson/command_pb";
import { hasPortableResult } from "../../state/commands";
import { decodeResult, encodeResult } from "../../state/idempotency/result-codec";
import type { ApplyResult } from "../../state/results";
import type { StateMachine } from "../../state/state-machine";
import type { Uses } from "../parts";
import { decodeCommand, encodeCommand, replaceTimestamp } from "./command-codec";
import type { Author, Envelopes } from "./envelopes";
import type { LogClock } from "../log-clock";
import { PeerCallError } from "./peer-calls";
import { peerMethod, rawBytes } from "./peer-method";
import type { Proposals } from "./proposals";
import type { SpaceGuard } from "../space/space-guard";

/** What `Writes` needs from the member. */
interface WritesHost extends Uses<"requestTimeoutMs" | "view"> {
  readonly state: Pick<StateMachine, "revision">;
  readonly space: Pick<SpaceGuard, "admit">;
  /** True if a full disk keeps the member from applying entries. */
  readonly isStuck: boolean;
}

interface WritesParts extends Uses<"calls" | "clock"> {
  readonly member: WritesHost;
  readonly logClock: LogClock;
  readonly envelopes: Envelopes;
  readonly proposals: Proposals;
  /** Returns the number of committed entries that are not yet applied. */
  readonly backlog: () => number;
  readonly backlogTime: ApplyBacklogTime;
  readonly wake: () => void;
}

/** A follower whose disk is full asks the leader to perform a write. The request is an encoded command. */
export const writeMethod = peerMethod("write-for-me", rawBytes, {
  encode(result: ApplyResult) {
    const encoded = encodeResult(result);
    assert(encoded !== undefined, `a result of kind ${result.kind} cannot be encoded`);
    return encoded;
  },
  decode: decodeResult,
});

export class Writes {
  constructor(private readonly parts: WritesParts) {
    // `replaceTimestamp` replaces the command's timestamp if it is far from the leader's clock. Otherwise a follower's
    // wrong clock would shift the expiry times that all members compute from the log.
    parts.calls.answer(writeMethod, (body) =>
      this.#writeForFollower(decodeCommand(replaceTimestamp(body, parts.logClock.nowMs()))),
    );
  }

  /** See {@link Member.propose}. */
  propose(operation: Command["operation"], author?: Author, term?: Term): Promise<ApplyResult> {
    const { member, envelopes, logClock } = this.parts;
    this.#refuseBacklog();
    const viaLeader =
      member.isStuck && !member.view.isLeader && member.view.leader !== 0n && hasPortableResult(operation);
    if (!viaLeader) member.space.admit(operation);
    const command = envelopes.wrap(operation, logClock.nowMs(), author);
    if (author === undefined && shortensLease(operation))
      command.measuredAtRevision = BigInt(member.state.revision);
    return viaLeader
      ? waitIn("consensus", author, this.#writeViaLeader(member.view.leader, command))
      : this.#submit(command, term, author);
  }

  #refuseBacklog(): void {
    if (this.parts.backlog() > committedUnappliedMax) throw refuse("requestTooManyRequests");
  }

  #submit(command: Command, term: Term | undefined, author?: Author): Promise<ApplyResult> {
    const { proposals, clock, wake } = this.parts;
    const result = proposals.submit(command, clock.monotonicMs(), term, author);
    author?.trace?.waitsBehind(this.parts.backlogTime);
    wake();
    return result;
  }

  /**
   * Asks the leader to write. Rejects with the leader's error, or with `timeout` if the outcome is unknown.
   */
  async #writeViaLeader(leader: MemberId, command: Command): Promise<ApplyResult> {
    const { calls, member } = this.parts;
    try {
      return await calls.call(leader, writeMethod, encodeCommand(command), member.requestTimeoutMs);
    } catch (error) {
      if (!(error instanceof PeerCallError)) throw error;
      throw refuse(error.sent ? "timeout" : "noSpace");
    }
  }

  /**
   * Runs on the leader: proposes a write for a follower that cannot apply entries. The proposal is valid only in the
   * current term.
   */
  async #writeForFollower(command: Command): Promise<ApplyResult> {
    const { member } = this.parts;
    if (!member.view.isLeader) throw refuse("leaderChanged");
    this.#refuseBacklog();
    member.space.admit(command.operation);
    const result = await this.#submit(command, member.view.term);
    if (result.kind === "refused") throw refuseApplied(result);
    return result;
  }
}

/** Whether `operation` expires a lease or records its remaining TTL. Clearing a checkpoint does neither. */
function shortensLease(operation: Command["operation"]): boolean {
  if (operation.case === "leaseRevoke") return operation.value.expiredInTerm !== 0n;
  return (
    operation.case === "leaseCheckpoint" &&
    operation.value.checkpoints.some(({ remainingTTL }) => remainingTTL > 0n)
  );
}
