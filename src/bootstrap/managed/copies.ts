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

/** The inputs that describe this process's own data directory. */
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
  const isOnOwnMachine = options.name === own.note.member?.name && options.isRenamed !== true;
  return others.find(
    (other) => isRelated(other, own.note) && goesFirst(other, isOnOwnMachine) && !hasOutdatedData(other, own),
  );
}

export function copyRefusal(original: Hello): Waiting {
  const message =
    `the data directory was copied from ${original.name}, which is running at ${original.peerUrls.join(", ")}; ` +
    "to join the cluster, move it aside and restart with a unique --name";
  return { reason: "duplicate", message };
}

/**
 * Whether another process has older data of this member, for example on the old machine after a move. A copy is never
 * ahead of its original, so this process cannot be a copy of that one. The member id and the fork need not be equal,
 * because a repair or a forced recovery may have changed them since the move.
 */
export function hasOutdatedData(other: Hello, own: OwnData): boolean {
  if (!isRelated(other, own.note)) return false;
  const isRetired = other.isRolledBack === true || other.removed !== undefined;
  if (isRetired) return true;
  const { id, forkId = "", logEnd } = other.cluster ?? {};
  if (id !== own.note.member?.clusterId || logEnd === undefined) return false;
  const ownEnd = endWithinFork(own, forkId);
  return ownEnd !== undefined && isNewer(ownEnd, logEnd);
}

/** Whether one of the two volumes is a copy of the other. A repair changes the member's id, but not the volume's. */
function isRelated(other: Hello, { volumeId, member }: VolumeNote): boolean {
  if (member === undefined || other.name !== member.name) return false;
  return other.volumeId === volumeId || other.memberId === member.memberId;
}

/** How far this data has followed the fork `forkId`. Entries after a forced recovery cannot be compared with it. */
function endWithinFork(own: OwnData, forkId: string): LogEnd | undefined {
  const { fork } = own.note;
  if (forkId === (fork?.id ?? "")) return own.logEnd();
  return forkId === (fork?.previous ?? "") ? fork : undefined;
}

function goesFirst(other: Hello, isSelfOnOwnMachine: boolean): boolean {
  const isRunning = other.cluster !== undefined;
  if (isRunning) return true;
  // The machine that a member has left still has the member's name, but must not keep the member from restarting.
  if (other.isDuplicate === true) return false;
  // If neither process is running the member yet, the one on the member's original machine takes precedence.
  const isOtherOnOwnMachine = other.isRenamed !== true;
  if (isOtherOnOwnMachine !== isSelfOnOwnMachine) return isOtherOnOwnMachine;
  return other.isStarting === true;
}
