/** The readiness check `in_sync`: whether the cluster can rely on this member when the next one stops. */
import { PublicError, type PublicText, publicText } from "../../base/text/public-text";
import { noMember } from "../../base/ids";
import type { MemberWith } from "../../member/member";

type Host = MemberWith<"cluster" | "health" | "requests" | "state">;

const pollMs = 10;
const notVoter = publicText`this member is not a voting member`;

/**
 * Resolves when this member is a voter, and has applied and synced what the leader has committed. Waits through an
 * election, so that one does not make all members unready. Rejects with the reason.
 */
export async function confirmInSync(member: Host, timeoutMs: number): Promise<void> {
  const endMs = member.monotonicMs() + timeoutMs;
  for (let startedAtMs = member.monotonicMs(); startedAtMs < endMs; startedAtMs = member.monotonicMs()) {
    if (member.view.isLearner) throw new PublicError(notVoter);
    if (member.isStuck)
      throw new PublicError(publicText`this member cannot apply entries because its disk is full`);
    await member.linearizable().catch((cause: unknown) => {
      throw member.stopping ? cause : new PublicError(lagOf(member), { cause });
    });
    const { appliedIndex } = member.state;
    while (member.raft.briefStatus().persisted < appliedIndex && member.monotonicMs() < endMs)
      await member.pause(pollMs);
    // After a long wait the leader is further ahead again, so only a quick confirmation counts.
    const isQuick = member.monotonicMs() - startedAtMs < member.options.electionTimeoutMs;
    const { persisted, configuration } = member.raft.briefStatus();
    if (!configuration.voters.includes(member.id)) throw new PublicError(notVoter);
    if (isQuick && persisted >= appliedIndex) return;
  }
  throw new PublicError(lagOf(member));
}

function lagOf(member: Host): PublicText {
  if (member.view.leader === noMember) return publicText`this member cannot reach a leader`;
  return publicText`not caught up with the leader: applied index ${member.state.appliedIndex}, synced index ${member.raft.briefStatus().persisted}`;
}
