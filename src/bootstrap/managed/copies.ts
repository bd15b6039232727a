/**
 * Decides whether this process must yield to another one that has the same member's data. Two processes with one member id
 * would evict each other, and each would appear to have lost the entries that the other acknowledged.
 *
 * A start, a forced recovery and a repair all use this check, so that none of them yields to data that a move has left behind.
 */
import type { Waiting } from "../../member/managed/protocol";
import { isNewer } from "./forcing";
import type { NodeOptions } from "./io";
import type { Hello, LogEnd } from "./messages";
import type { VolumeNote } from "./volume";

/** What this process knows of its own data. */
export interface OwnData {
  readonly note: VolumeNote;
  /** Undefined if the log is missing or damaged. This scans the log, so it is called only when needed. */
  logEnd(): LogEnd | undefined;
}

/** Returns another process that has this member's data, and takes precedence over this one. */
export function findOriginal(
  others: readonly Hello[],
  own: OwnData,
  options: NodeOptions,
): Hello | undefined {
  const { volumeId, member } = own.note;
  if (member === undefined) return undefined;
  const isOnOwnMachine = options.name === member.name && options.isRenamed !== true;
  const hasSameMember = (other: Hello) =>
    other.name === member.name && (other.volumeId === volumeId || other.memberId === member.memberId);
  return others.find(
    (other) => hasSameMember(other) && goesFirst(other, isOnOwnMachine) && !hasOutdatedData(other, own),
  );
}

export function copyRefusal(original: Hello): Waiting {
  const message =
    `the data directory was copied from ${original.name}, which is running at ${original.peerUrls.join(", ")}; ` +
    "to join the cluster, move it aside and restart with a unique --name";
  return { reason: "duplicate", message };
}

/**
 * Whether another process has an older state of this member, as the machine that a moved member has left does. A copy is
 * never ahead of its original, so this process is not a copy of that one.
 */
export function hasOutdatedData(other: Hello, own: OwnData): boolean {
  const { member, fork } = own.note;
  if (member === undefined || other.memberId !== member.memberId) return false;
  if (other.isRolledBack === true) return true;
  const { id, forkId, logEnd } = other.cluster ?? {};
  const hasSameHistory = id === member.clusterId && forkId === (fork?.id ?? "");
  if (!hasSameHistory || logEnd === undefined) return false;
  const ownEnd = own.logEnd();
  return ownEnd !== undefined && isNewer(ownEnd, logEnd);
}

function goesFirst(other: Hello, isSelfOnOwnMachine: boolean): boolean {
  const isRunning = other.cluster !== undefined;
  if (isRunning) return true;
  // The machine that a member has left still has the member's name, but must not keep the member from restarting.
  if (other.isRolledBack === true || other.isDuplicate === true) return false;
  // If neither process is running the member yet, the one on the member's original machine takes precedence.
  const isOtherOnOwnMachine = other.isRenamed !== true;
  if (isOtherOnOwnMachine !== isSelfOnOwnMachine) return isOtherOnOwnMachine;
  return other.isStarting === true;
}
