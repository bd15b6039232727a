/**
 * Decides which members may talk to each other. The real transport decides this in the handshake,
 * but simulated networks have none.
 */
import { commonLevel } from "../../src/base/feature-level";
import type { MemberId } from "../../src/base/ids";
import type { PeerHandler, PeerIdentity } from "../../src/member/ports";
import type { RefusalReason } from "../../src/transport/peer/handshake";

/** One run of a member's process, as a simulated network knows it. */
export interface Party {
  readonly identity: PeerIdentity;
  readonly handler: PeerHandler;
  /** A number that is unique for each process run of all members. */
  readonly life: number;
  /** The other members that this one knows. */
  members: ReadonlySet<MemberId>;
  /** True if the member had no data when it started, and still has none. */
  fresh: boolean;
}

/**
 * Returns why `judge` refuses `other`, or undefined if it accepts it. Messages from a process that has ended
 * (`present` is false) were accepted while it ran.
 */
export function refusalOf(judge: Party, other: Party, present: boolean): RefusalReason | undefined {
  const { memberId, clusterId, levels } = other.identity;
  if (clusterId !== judge.identity.clusterId) return "wrong-cluster";
  if (judge.handler.isRemoved(memberId)) return "removed";
  if (!judge.members.has(memberId)) return "unknown-member";
  if (!present) return undefined;
  if (hasLostData(judge, other)) return "lost-data";
  // A member that knows this about the other one does not even connect to it.
  if (hasLostData(other, judge)) return "not-ready";
  // These networks connect only the newest process of each member, so there is never a second one.
  const logEnd = other.identity.logEnd?.();
  if (logEnd && judge.handler.isOutdatedCopy?.(memberId, logEnd, false) === true) return "outdated-copy";
  if (commonLevel(levels(), judge.identity.levels()) === undefined) return "incompatible-protocol";
  return undefined;
}

function hasLostData(judge: Party, other: Party): boolean {
  other.fresh &&= other.identity.isFresh?.() === true;
  return other.fresh && judge.handler.hasLived?.(other.identity.memberId) === true;
}

/** Tells `judge` of an unknown member that has the same cluster id. */
export function tellOfUnknownMember(judge: Party, { identity }: Party): void {
  const peerUrls = identity.peerUrls?.() ?? [];
  if (peerUrls.length > 0) judge.handler.unknownMember?.({ id: identity.memberId, peerUrls });
}
