/** Builds the answer to a peer's `hello` request. `HelloShape` in `messages.ts` describes the fields. */
import { hexId, type MemberId } from "../../base/ids";
import { idOf } from "../../member/managed/facts";
import type { Trouble, Waiting } from "../../member/managed/protocol";
import type { Member } from "../../member/member";
import type { NodeOptions } from "./io";
import type { Hello } from "./messages";
import type { VolumeNote } from "./volume";

export interface ProcessFacts {
  readonly incarnation: string;
  readonly note: VolumeNote;
  readonly volumeState: Hello["volume"];
  readonly memberId: MemberId | undefined;
  readonly restoreSource: string | undefined;
  readonly restoredData: string | undefined;
  readonly idleLog: Hello["idleLog"];
  /** Whether the member has stopped because some peers have a conflicting history. See `foreign-peers.ts`. */
  readonly hasRivals: boolean;
  readonly hasBegunForceCheck: boolean;
  readonly waiting: Waiting | undefined;
  readonly trouble: Trouble | undefined;
  /** Present while the member runs. */
  readonly cluster: Hello["cluster"];
}

export function helloOf(facts: ProcessFacts, { name, peerUrls, size }: NodeOptions): Hello {
  const { note, memberId, restoreSource, restoredData, cluster } = facts;
  // A founder belongs to its cluster even before it has created its log.
  const volume = note.founded === undefined ? facts.volumeState : "used";
  const hello: Hello = {
    incarnation: facts.incarnation,
    volumeId: note.volumeId,
    name,
    peerUrls: [...peerUrls],
    size,
    volume,
    ...(memberId !== undefined && { memberId: hexId(memberId) }),
    ...(restoreSource !== undefined && { restoreSource }),
    ...(restoredData !== undefined && { restoredData }),
    ...waitingFields(facts),
    ...storedFields(note),
  };
  if (cluster !== undefined) return { ...hello, cluster };
  const isStarting = volume !== "empty" && facts.waiting === undefined && facts.trouble === undefined;
  return { ...hello, isStarting };
}

function waitingFields(facts: ProcessFacts): Pick<Hello, "isForeign" | "idleLog" | "isForcing"> {
  const { waiting, idleLog } = facts;
  const hasRestoreConflict = facts.restoredData !== undefined && waiting?.reason === "other-cluster";
  const isForeign = facts.hasRivals || hasRestoreConflict;
  const isForcing = facts.hasBegunForceCheck && waiting?.reason === "busy";
  return {
    ...(isForeign && { isForeign }),
    ...(idleLog && { idleLog }),
    ...(isForcing && { isForcing }),
  };
}

function storedFields(note: VolumeNote): Pick<Hello, "promise" | "founded" | "removed"> {
  const { promise, founded, member, retired } = note;
  const isRemoved = member !== undefined && retired?.cause === "removed";
  return {
    ...(promise && { promise }),
    ...(founded && { founded }),
    ...(isRemoved && { removed: { clusterId: member.clusterId, memberId: member.memberId } }),
  };
}

/** What a running member reports about its cluster, and about the member with the id `about`. */
export function clusterReportOf(member: Member, forkId: string, about: string | undefined): Hello["cluster"] {
  const { lastIndex: index, lastTerm: term, outdated } = member.raft.briefStatus();
  const { voters } = member.state.cluster.configuration();
  return {
    id: hexId(member.clusterId),
    isLeader: member.view.isLeader,
    isAlone: voters.length === 1 && voters[0] === member.id && member.hasData,
    voterUrls: member.state.cluster
      .members()
      .flatMap(({ isLearner, peerURLs }) => (isLearner ? [] : peerURLs.slice(0, 1))),
    logEnd: { index, term },
    ...(outdated.includes(member.id) && { isOutdated: true }),
    ...(member.managed.isElecting && { isElecting: true }),
    ...(member.storage.encryption.hasMasterKey && { hasMasterKey: true }),
    forkId,
    isRemoved: about !== undefined && member.state.cluster.isRemoved(idOf(about)),
  };
}
