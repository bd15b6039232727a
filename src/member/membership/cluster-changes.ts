/** Writes one log line for each leader change and each membership change. */
import { hexId, type MemberId, noMember, type Term } from "../../base/ids";
import type { Member as MemberRecord } from "../../proto/gen/etcd/rpc_pb";
import type { MemberEvents } from "../options";

/** `keelson demo` reads this line from the logs of its members. */
export const becameLeaderMessage = "this member leads the cluster";

export class ClusterChanges {
  readonly #self: MemberId;
  readonly #log: MemberEvents["log"];
  #leader: MemberId = noMember;
  #members: ReadonlyMap<MemberId, MemberRecord>;

  /** `members` are the current members. Only later changes are logged. */
  constructor(self: MemberId, members: readonly MemberRecord[], log: MemberEvents["log"]) {
    this.#self = self;
    this.#log = log;
    this.#members = byId(members);
  }

  /**
   * Called with the current leader, or with `noMember` if this member knows none. The gap of a planned transfer is not
   * logged. If its election fails, the next call is without `isHandingOver`, and warns.
   */
  leader(leader: MemberId, term: Term, isHandingOver = false): void {
    const former = this.#leader;
    if (leader === former || isHandingOver) return;
    this.#leader = leader;
    if (leader === this.#self) this.#log("info", becameLeaderMessage, { term });
    // The election may have been long ago.
    else if (leader !== noMember)
      this.#log("info", "another member was elected leader", { leader: hexId(leader), term });
    else this.#log("warn", "lost contact with the leader", { former: hexId(former), term });
  }

  /** Logs how the member list has changed since the previous call, unless this member is only catching up on that. */
  members(members: readonly MemberRecord[], isCurrent = true): void {
    const before = this.#members;
    const now = byId(members);
    this.#members = now;
    if (!isCurrent) return;
    for (const [id, { peerURLs, isLearner }] of now) {
      const known = before.get(id);
      const fields = { member: hexId(id), peerUrls: peerURLs, learner: isLearner };
      if (known === undefined) this.#log("info", "a member was added", fields);
      else if (known.isLearner && !isLearner) this.#log("info", "a learner was promoted", fields);
      else if (known.peerURLs.join() !== peerURLs.join())
        this.#log("info", "a member's peer URLs were updated", fields);
    }
    for (const id of before.keys()) {
      if (!now.has(id)) this.#log("info", "a member was removed", { member: hexId(id) });
    }
  }
}

function byId(members: readonly MemberRecord[]): ReadonlyMap<MemberId, MemberRecord> {
  return new Map(members.map((member) => [member.ID, member]));
}
