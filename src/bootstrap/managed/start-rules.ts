/**
 * Decides what a managed process does with its volume before a member runs. `preparation.ts` reads the volume, asks the
 * peers, and acts. The volume's note is the file `managed.json`. There are three cases:
 *
 * - A volume without a Raft log is handled by {@link stepWithoutLog}.
 * - A volume whose member is damaged, diverged, rolled back or removed is handled by {@link stepWithUnusableData}.
 * - Any other volume starts its member, unless one of these checks fails, in this order: `copies.ts`, `belonging.ts`,
 *   `foreign-peers.ts`, {@link wasRemoved}. In a forced recovery, `forcing.ts` replaces the last three checks.
 */
import { membersIdle } from "../../member/managed/lost-quorum";
import type { Trouble, Waiting } from "../../member/managed/protocol";
import type { MemberOptions } from "../../member/member";
import type { NodeOptions } from "./io";
import type { Formation, Hello } from "./messages";
import { restoredDataOf } from "./restored-data";
import { credibleClaim, type MemberHistory, removalClaims, reportsOfSameHistory } from "./supervision-rules";
import { incompleteness, type PeerSurvey } from "./survey";
import type { VolumeNote } from "./volume";

type Wait = { readonly kind: "wait"; readonly waiting: Waiting };
/** The process looks for a cluster to join. An empty volume may also form one. */
type FindCluster = { readonly kind: "find-cluster"; readonly reason: string };
/** The process initializes its data directory as an initial member of a new cluster. */
type Found = { readonly kind: "found"; readonly formation: Formation };

const misconfigured = (message: string): Wait => ({
  kind: "wait",
  waiting: { reason: "configuration", message },
});

/**
 * Returns the agreed formation if this volume has not created its member yet. The member must not be created twice,
 * because a new, empty log would lose its Raft votes.
 */
function unfinishedFormation({ founded, member }: VolumeNote): Formation | undefined {
  return member === undefined ? founded : undefined;
}

/**
 * Whether this volume is still being restored for a new cluster. A restore creates the database last, so a log without a
 * database means that the restore was interrupted.
 */
export function isRestoringFounder(note: VolumeNote): boolean {
  return unfinishedFormation(note)?.restore !== undefined;
}

export interface MissingLogFacts {
  readonly note: VolumeNote;
  readonly logDirectory: string;
  /** Whether the volume has never held a member's data. */
  readonly isEmpty: boolean;
  /** Whether `--force-new-cluster-on` names this member and has yet to take effect. */
  readonly isForced: boolean;
}

export function stepWithoutLog(facts: MissingLogFacts): Wait | Found | FindCluster {
  // The operator expects data here, so the volume is probably not mounted.
  if (facts.isForced) {
    return misconfigured(
      `--force-new-cluster-on requires existing data, but there is no Raft log in ${facts.logDirectory}; ` +
        "check that the volume is mounted, or remove the flag",
    );
  }
  const formation = unfinishedFormation(facts.note);
  if (formation !== undefined) return { kind: "found", formation };
  return { kind: "find-cluster", reason: facts.isEmpty ? "its volume is empty" : "its Raft log is missing" };
}

/**
 * A database without a log is repaired only if the note shows that `--wal-dir` is unchanged. Otherwise the log may be
 * intact in another directory, and the process waits for the operator.
 */
export function mayHaveLogElsewhere({ member }: VolumeNote, { walDirectory }: NodeOptions): boolean {
  return member === undefined || member.walDirectory !== walDirectory;
}

/**
 * Whether another member could repair this one. If not, the operator is told how to recover a database without its log.
 * `isClaimed` is true if a cluster has recently announced itself to this machine.
 */
export function hasPeerForRepair(
  { members }: VolumeNote,
  { size }: NodeOptions,
  isClaimed: boolean,
): boolean {
  return (members?.length ?? size) !== 1 || isClaimed;
}

/**
 * A member with unusable data rejoins the cluster to get a new copy. If `--force-new-cluster-on` names the member, it
 * waits instead, because the operator wants to recover the cluster from this data.
 */
export function stepWithUnusableData(trouble: Trouble, isForced: boolean): Wait | FindCluster {
  const reason = trouble.cause === "damaged" ? `its data is damaged: ${trouble.reason}` : trouble.reason;
  if (!isForced) return { kind: "find-cluster", reason };
  return misconfigured(
    `--force-new-cluster-on requires an intact member, but ${reason}; specify another ` +
      "member, or remove the flag and restore a backup",
  );
}

/** Gives no advice on quorum loss: the cluster may be healthy on other machines, and a recovery would create a second one. */
const leftBehind: Waiting = {
  reason: "removed",
  message:
    "this member was removed, and cannot find a current member; stop it, or list the current members in --peers",
};

/** Returns the reason to wait when no peer is running a member. A volume that has held data never forms a new cluster. */
export function noClusterFound(survey: PeerSurvey, trouble: Trouble | undefined): Waiting {
  if (trouble?.cause === "removed") return leftBehind;
  return incompleteness(survey) ?? membersIdle;
}

/** Prefixes the message with the reason for joining, unless the member was removed and is not expected to rejoin. */
export function waitingToJoin(reason: string, waiting: Waiting): Waiting {
  if (waiting.reason === "removed") return waiting;
  return { ...waiting, message: `this member must join the cluster (${reason}): ${waiting.message}` };
}

/** Decides whether the member was removed while it was down. If no peer answers, it starts. */
export function wasRemoved(
  others: readonly Hello[],
  ids: Omit<MemberHistory, "forkId">,
  note: VolumeNote,
): boolean {
  const own: MemberHistory = { ...ids, forkId: note.fork?.id ?? "" };
  // Trust the leader of this member's fork over other peers: after a forced recovery, a peer reports all other members as
  // removed.
  const isConfirmed = reportsOfSameHistory(others, own).some(
    ({ isLeader, isRemoved }) => isLeader && !isRemoved,
  );
  const claim = credibleClaim(removalClaims(others, own.clusterId), note);
  return claim !== undefined && !isConfirmed;
}

/** Builds the member's managed-mode options from the flags and `managed.json`. */
export function managedOptionsOf(
  { founded, fork }: VolumeNote,
  options: NodeOptions,
): NonNullable<MemberOptions["managed"]> {
  const { name, size, forceNewCluster, hasPartialList, isOutsideKubernetes, settleMs } = options;
  const hadData = founded !== undefined && restoredDataOf(founded) !== undefined;
  // After an offline restore, peers with empty volumes are not founders, so use the configured cluster size.
  const formed = founded && {
    size: hadData ? size : founded.founders.length,
    isRestored: founded.restore !== undefined,
    hadData,
  };
  const forcedOn = forceNewCluster === true ? name : undefined;
  return {
    size,
    hasPartialList,
    isOutsideKubernetes,
    usesDns: settleMs > 0,
    formed,
    fork,
    forcedOn,
  };
}
