/** etcd has three error messages for a proposal that timed out. This module chooses one by etcd's rules. */
import { isMajority } from "../../base/domain/majority";
import { type MemberId, noMember } from "../../base/ids";
import type { Peers } from "../ports";
import type { TimeoutReason } from "./proposals";

export interface TimeoutFacts {
  readonly self: MemberId;
  readonly leader: MemberId;
  /** When this member learned who the leader is, in monotonic milliseconds. */
  readonly leaderSinceMs: number;
  readonly electionTimeoutMs: number;
  readonly voters: readonly MemberId[];
  readonly peers: Peers;
}

/**
 * Returns the likely reason why a proposal timed out:
 * - Leader failure: this member learned of the current leader within two election timeouts after the proposal.
 * - Lost connection: at some time since the proposal, this member had no connection to the leader.
 *   A leader checks its connections to a quorum instead.
 * - Otherwise, a plain timeout.
 */
export function timeoutReason(submittedAtMs: number, facts: TimeoutFacts): TimeoutReason {
  const { self, leader, leaderSinceMs, electionTimeoutMs, voters, peers } = facts;
  if (submittedAtMs > leaderSinceMs - 2 * electionTimeoutMs && submittedAtMs < leaderSinceMs) {
    return "timeoutDueToLeaderFail";
  }
  const connected = (id: MemberId): boolean => {
    const sinceMs = peers.activeSinceMs(id);
    return id === self || (sinceMs !== undefined && sinceMs <= submittedAtMs);
  };
  if (leader === noMember) return "timeout";
  const heard =
    leader === self ? isMajority(voters.filter(connected).length, voters.length) : connected(leader);
  return heard ? "timeout" : "timeoutDueToConnectionLost";
}
