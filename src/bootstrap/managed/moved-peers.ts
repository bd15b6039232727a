/** Reconnects members that have all changed their addresses. None can register its own then, because that takes a leader. */
import { hexId, noMember } from "../../base/ids";
import type { MemberWith } from "../../member/member";
import type { PeerSurvey } from "./survey";

type Self = MemberWith<"cluster" | "membership" | "state">;

/** A peer has moved if it responds at the URL that it advertises, but not at its registered one. */
export function findMovedPeers(member: Self, { answers }: PeerSurvey, forkId: string): void {
  for (const { ID, peerURLs } of member.state.cluster.members()) {
    const found = [...answers].filter(
      ([, { memberId, cluster }]) =>
        memberId === hexId(ID) && cluster?.id === hexId(member.clusterId) && cluster.forkId === forkId,
    );
    if (ID === member.id || found.some(([url]) => peerURLs.includes(url))) continue;
    const moved = found.find(([url, { peerUrls }]) => peerUrls.includes(url));
    if (moved !== undefined) member.movedPeers.add({ id: ID, peerUrls: moved[1].peerUrls });
  }
}

/** The peers do not do this themselves, because a member that is dialed takes its registered URLs to be right. */
export function registerMovedPeers(member: Self, failed: (error: unknown) => void): void {
  if (member.view.leader === noMember) return;
  const taken = new Set(member.state.cluster.members().flatMap(({ peerURLs }) => peerURLs));
  for (const { id, peerUrls } of member.movedPeers.list()) {
    // After a failure the peer stays in the list, and the next round tries again.
    if (!taken.has(peerUrls[0]!)) member.updateMember(id, peerUrls).catch(failed);
  }
}
