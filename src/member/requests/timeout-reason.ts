/** Chooses one of etcd's three texts for a proposal that timed out, by the same rules as etcd. */
import { type MemberId, noMember } from "../../ids";
import type { Peers } from "../../ports";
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
 * - Leader failure, if the proposal was made up to two election timeouts before the current leader became known.
 * - Lost connection, if this member has not been connected to the leader the whole time since the proposal.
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
  const heard = leader === self ? voters.filter(connected).length > voters.length / 2 : connected(leader);
  return heard ? "timeout" : "timeoutDueToConnectionLost";
}
