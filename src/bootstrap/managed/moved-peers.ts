/** Reconnects members that have all changed their addresses. None can register its own then, because that takes a leader. */
import { hexId, type MemberId, noMember } from "../../base/ids";
import { predatesMove } from "../../member/managed/moves";
import { endsBefore } from "../../member/membership/receipts";
import type { MemberWith } from "../../member/member";
import type { PeerAddress } from "../../member/ports";
import type { Hello } from "./messages";
import type { PeerSurvey } from "./survey";

type Self = MemberWith<"cluster" | "membership" | "state">;

/**
 * Compares a survey with the registered URLs. A peer has moved if it responds at the URL that it advertises, but not at its
 * registered one. This member then connects to it there, and registers that URL once there is a leader.
 *
 * Only the latest survey can justify a registration, because the peer may have returned to its registered URL.
 */
export function followMovedPeers(
  member: Self,
  survey: PeerSurvey,
  forkId: string,
  failed: (error: unknown) => void,
): void {
  const { movedPeers } = member;
  const followed = new Set(movedPeers.list().map(({ id }) => id));
  for (const { ID: id, peerURLs } of member.state.cluster.members()) {
    if (id === member.id) continue;
    const found = [...survey.answers].filter(([, hello]) => runsMember(hello, id, member, forkId));
    if (found.some(([url]) => peerURLs.includes(url))) {
      if (followed.has(id)) movedPeers.remove(id);
      continue;
    }
    const peerUrls = found.find(([url, hello]) => hello.peerUrls.includes(url))?.[1].peerUrls;
    if (peerUrls === undefined) continue;
    if (member.managed.isLeaderless) movedPeers.add({ id, peerUrls });
    else if (followed.has(id)) register(member, { id, peerUrls }, failed);
  }
}

/** Whether a process runs member `id` of this cluster. An old copy does not count, or its address would be registered. */
function runsMember({ memberId, cluster }: Hello, id: MemberId, self: Self, forkId: string): boolean {
  if (memberId !== hexId(id) || cluster?.id !== hexId(self.clusterId) || cluster.forkId !== forkId)
    return false;
  const { logEnd } = cluster;
  return !endsBefore(logEnd, self.receipts.of(id)) && !predatesMove(self.managed.record, id, logEnd);
}

/** The peer does not do this itself, because a member that is dialed takes its registered URLs to be right. */
function register(member: Self, { id, peerUrls }: PeerAddress, failed: (error: unknown) => void): void {
  const isTaken = member.state.cluster.members().some(({ peerURLs }) => peerURLs.includes(peerUrls[0]!));
  // After a failure the peer stays in the list, and the next round tries again.
  if (member.view.leader !== noMember && !isTaken) member.updateMember(id, peerUrls).catch(failed);
}
