/**
 * Decides what a managed process does with its volume before a member runs. `node.ts` reads the volume, asks the peers,
 * and acts. The volume's note is the file `managed.json`. There are three cases:
 *
 * - A volume without a Raft log follows {@link stepWithoutLog}.
 * - A volume whose member is damaged, diverged, rolled back or removed follows {@link stepWithUnusableData}.
 * - Any other volume starts its member, unless one of these objects, in this order: {@link copyRefusal}, `belonging.ts`,
 *   `foreign-peers.ts`, {@link judgeMembership}. For a forced member, `forcing.ts` replaces the last three.
 */
import { membersIdle } from "../../member/managed/lost-quorum";
import type { Acknowledged, Trouble, Waiting } from "../../member/managed/protocol";
import type { MemberOptions } from "../../member/member";
import type { NodeOptions } from "./io";
import type { Formation, Hello } from "./messages";
import { restoredDataOf } from "./restored-data";
import {
  acknowledgementsOf,
  credibleClaim,
  type MemberHistory,
  removalClaims,
  reportsOfSameHistory,
} from "./supervision-rules";
import { incompleteness, type PeerSurvey } from "./survey";
import type { VolumeNote } from "./volume";

type Wait = { readonly kind: "wait"; readonly waiting: Waiting };
/** The process looks for a cluster to join. An empty volume may also form one. */
type FindCluster = { readonly kind: "find-cluster"; readonly reason: string };
/** The process creates the first state of a founder. */
type Found = { readonly kind: "found"; readonly formation: Formation };

const misconfigured = (message: string): Wait => ({
  kind: "wait",
  waiting: { reason: "configuration", message },
});

/** A volume founds a cluster only once. After it has held the member, an empty log would forget that member's votes. */
function unfinishedFormation({ founded, member }: VolumeNote): Formation | undefined {
  return member === undefined ? founded : undefined;
}

/** A restore creates the database last. So the log of such a founder counts only if the database exists too. */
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

/** The cluster replaces unusable data. A forced member is not repaired, because the operator wants the cluster to use its data. */
export function stepWithUnusableData(trouble: Trouble, isForced: boolean): Wait | FindCluster {
  const reason = trouble.cause === "damaged" ? `its data is damaged: ${trouble.reason}` : trouble.reason;
  if (!isForced) return { kind: "find-cluster", reason };
  return misconfigured(
    `--force-new-cluster-on requires an intact member, but ${reason}; specify another ` +
      "member, or remove the flag and restore a backup",
  );
}

/** The cluster may be healthy on other machines, so the remedies for a lost quorum would start a second one. */
const leftBehind: Waiting = {
  reason: "removed",
  message:
    "this member was removed, and cannot find a current member; stop it, or list the current members in --peers",
};

/** Why a used volume waits while no peer runs a member. It never forms a new cluster. */
export function noClusterFound(survey: PeerSurvey, trouble: Trouble | undefined): Waiting {
  if (trouble?.cause === "removed") return leftBehind;
  return incompleteness(survey) ?? membersIdle;
}

/** Adds why the member must join, except for a removed member, which is not expected to return. */
export function waitingToJoin(reason: string, waiting: Waiting): Waiting {
  if (waiting.reason === "removed") return waiting;
  return { ...waiting, message: `this member must join the cluster (${reason}): ${waiting.message}` };
}

/**
 * Refuses the start if another process has the same member and goes first. Two processes with one member id would evict
 * each other, and each would seem to have lost what the other wrote.
 */
export function copyRefusal(
  others: readonly Hello[],
  { volumeId, member }: VolumeNote,
  options: NodeOptions,
): Waiting | undefined {
  if (member === undefined) return undefined;
  const isOnOwnMachine = options.name === member.name && options.isRenamed !== true;
  const hasSameMember = (other: Hello) =>
    other.name === member.name && (other.volumeId === volumeId || other.memberId === member.memberId);
  const original = others.find((other) => hasSameMember(other) && goesFirst(other, isOnOwnMachine));
  if (original === undefined) return undefined;
  const message =
    `the data directory was copied from ${original.name}, which is running at ${original.peerUrls.join(", ")}; ` +
    "to join the cluster, empty it and restart with a unique --name";
  return { reason: "duplicate", message };
}

function goesFirst(other: Hello, isSelfOnOwnMachine: boolean): boolean {
  const isRunning = other.cluster !== undefined;
  if (isRunning) return true;
  // Of two that have not started, the one on the member's own machine goes first.
  const isOtherOnOwnMachine = other.isRenamed !== true;
  if (isOtherOnOwnMachine !== isSelfOnOwnMachine) return isOtherOnOwnMachine;
  return other.isStarting === true;
}

export type MembershipVerdict =
  | { readonly kind: "removed" }
  /** The start checks that the log has the `acknowledged` entry, to detect a disk that was rolled back. */
  | { readonly kind: "start"; readonly acknowledged: Acknowledged | undefined };

/** Decides whether the member was removed while it was down. If no peer answers, it starts. */
export function judgeMembership(
  others: readonly Hello[],
  ids: Omit<MemberHistory, "forkId">,
  note: VolumeNote,
): MembershipVerdict {
  const own: MemberHistory = { ...ids, forkId: note.fork?.id ?? "" };
  // The member's own leader overrides any claim, because a forced peer calls all members that it left behind removed.
  const isConfirmed = reportsOfSameHistory(others, own).some(
    ({ isLeader, isRemoved }) => isLeader && !isRemoved,
  );
  const claim = credibleClaim(removalClaims(others, own.clusterId), note);
  if (claim !== undefined && !isConfirmed) return { kind: "removed" };
  return { kind: "start", acknowledged: acknowledgementsOf(others, own)[0] };
}

/** What the member needs to know about its flags and about the origin of its cluster. */
export function managedOptionsOf(
  { founded, fork }: VolumeNote,
  options: NodeOptions,
): NonNullable<MemberOptions["managed"]> {
  const { name, size, forceNewCluster, hasPartialList, isOutsideKubernetes, settleMs } = options;
  const hadData = founded !== undefined && restoredDataOf(founded) !== undefined;
  // The empty peers of a restored member are not among the founders.
  const formed = founded && {
    size: hadData ? size : founded.founders.length,
    isRestored: founded.restore !== undefined,
    hadData,
  };
  const forcedOn = forceNewCluster === true ? name : undefined;
  return { size, hasPartialList, isOutsideKubernetes, usesDns: settleMs > 0, formed, fork, forcedOn };
}
