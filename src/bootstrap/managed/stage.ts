/** The stages of a managed process, the data that each of them has, and the changes between them that are valid. */
import { assert } from "../../base/assert";
import type { MemberId } from "../../base/ids";
import type { Trouble, Waiting } from "../../member/managed/protocol";
import type { Member } from "../../member/member";

/** The member whose log this process has last seen. Undefined if it has seen none, or none with a readable id. */
type LastSeenId = MemberId | undefined;

export type Stage = Readonly<
  /** No member is known yet. The process forms a cluster, restores one, or asks to join. */
  | { kind: "searching" }
  /** The volume has a member's log. The process asks the peers whether that member may start, or may be forced. */
  | { kind: "checking"; memberId: MemberId }
  /** The caller is starting the member. */
  | { kind: "starting"; memberId: LastSeenId }
  | { kind: "running"; memberId: LastSeenId; member: Member; mayServe: Promise<boolean> }
  /** The supervision has ended. The next stage depends on why. */
  | { kind: "stopped"; memberId: LastSeenId }
  /** The data is damaged, but can still vote. The process asks for a repair, and starts again if the others lose their leader. */
  | { kind: "standing-by"; memberId: LastSeenId; trouble: Trouble; sawLeaderAtMs: number }
  /** The member cannot run with this data. The process asks to join under a new id. */
  | { kind: "unusable"; memberId: LastSeenId; trouble: Trouble }
  /** Nothing may start or join. It keeps the trouble of the previous stage, which limits what the peers are told. */
  | { kind: "refused"; memberId: LastSeenId; trouble: Trouble | undefined; refusal: Waiting }
>;

/**
 * Until the member starts, any step can find a new log ("checking"), data that cannot be used ("unusable"), or a reason
 * to refuse ("refused"). The comments explain the other changes.
 */
const nextKinds: Record<Stage["kind"], readonly Stage["kind"][]> = {
  // A log without a readable id is started unchecked, because the start reports what is wrong with it.
  searching: ["checking", "unusable", "refused", "starting"],
  // "standing-by" follows if damage ended the previous process.
  checking: ["checking", "unusable", "refused", "starting", "standing-by"],
  starting: ["running", "unusable", "refused"],
  running: ["stopped"],
  // A member that has stopped for rivals has intact data, and is checked again.
  stopped: ["searching", "checking", "standing-by", "unusable", "refused"],
  // The process remains in this stage while it sees a leader. Otherwise it restarts the member, so that it can vote.
  "standing-by": ["checking", "unusable", "refused", "standing-by", "searching"],
  unusable: ["checking", "unusable", "refused"],
  // A refusal is not checked again, because a peer's restart would hide the cause.
  refused: [],
};

/** Holds the current stage, so that no change can bypass the check. */
export class Stages {
  #current: Stage = { kind: "searching" };

  get current(): Stage {
    return this.#current;
  }

  get memberId(): LastSeenId {
    return "memberId" in this.#current ? this.#current.memberId : undefined;
  }

  /** Why the member on the volume cannot start. */
  get trouble(): Trouble | undefined {
    return "trouble" in this.#current ? this.#current.trouble : undefined;
  }

  /** Throws an `InvariantError` if `next` cannot follow the current stage. */
  enter(next: Stage): void {
    const { kind } = this.#current;
    assert(nextKinds[kind].includes(next.kind), `a managed process cannot go from ${kind} to ${next.kind}`);
    this.#current = next;
  }

  /** Returns to the checks that precede a start. */
  checkAgain(): void {
    const { memberId } = this;
    this.enter(memberId === undefined ? { kind: "searching" } : { kind: "checking", memberId });
  }

  refuse(refusal: Waiting): void {
    this.enter({ kind: "refused", memberId: this.memberId, trouble: this.trouble, refusal });
  }
}
