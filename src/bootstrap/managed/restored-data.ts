/**
 * Data that `snapshot restore` has created for a cluster of one, and on which no member has run. Volumes with the same
 * such data form a cluster as empty ones do.
 */
import { join } from "node:path";
import type { Waiting } from "../../member/managed/protocol";
import { type Founding, foundingTerm } from "../../member/membership/bootstrap";
import { segmentPattern } from "../first-state";
import { isDamagedData } from "./damage";
import type { NodeIo, NodeOptions } from "./io";
import type { Formation, Hello } from "./messages";
import type { Volume } from "./volume";
import { keepData } from "../../base/text/keep-data";

/** Takes the place of a backup destination in a formation. The restore point is then the fingerprint. */
export const offlineSource = "snapshot restore";

/** The fingerprint of the data from which the founders start, if they were restored offline. */
export function restoredDataOf({ restore }: Formation): string | undefined {
  return restore?.source === offlineSource ? restore.point : undefined;
}

/** Identifies the snapshot and the flags that change its data. Undefined if the volume holds anything else. */
export function fingerprintOf(volume: Volume, { disk, firstState }: NodeIo): string | undefined {
  // An unused log has at most two segments. A longer log has been used, so it need not be read.
  if (firstState === undefined || segmentsIn(volume.logDirectory, disk).length > 2) return undefined;
  const log = volume.readLog();
  // A migrated member continues etcd's term, and its digest does not depend on the data.
  if (log?.restoredAlone === undefined || log.end.index !== 1 || log.term !== foundingTerm) return undefined;
  const revisions = revisionsOf(firstState);
  return revisions && `${log.restoredAlone} ${revisions}`;
}

function segmentsIn(directory: string, disk: NodeIo["disk"]): string[] {
  return disk.list(directory).filter((name) => segmentPattern.test(name));
}

function revisionsOf(firstState: NodeIo["firstState"]): string | undefined {
  try {
    return firstState?.revisions();
  } catch (error) {
    // The start of the member finds the damage again, and handles it.
    if (isDamagedData(error)) return undefined;
    throw error;
  }
}

/**
 * Converts the restored data to a founder's, also after a crash. The old log is removed first, so that no member can start
 * in between. Returns false if the database is no longer the restored one.
 */
export async function foundRestored(
  fingerprint: string,
  founding: Founding,
  { logDirectory }: Volume,
  { disk, firstState }: NodeIo,
): Promise<boolean> {
  const sha256 = fingerprint.split(" ", 1)[0]!;
  if (fingerprint !== `${sha256} ${revisionsOf(firstState)}`) return false;
  // A spare segment without the first one would look like a damaged log.
  for (const name of segmentsIn(logDirectory, disk).sort().toReversed()) {
    disk.remove(join(logDirectory, name));
    disk.syncDirectory(logDirectory);
  }
  await firstState!.refound(founding, sha256);
  return true;
}

/** Why a restored volume cannot form a cluster with these peers. Empty peers join afterwards. */
export function restoreConflict(
  fingerprint: string,
  peers: readonly Hello[],
  { dataDirectory }: NodeOptions,
): Waiting | undefined {
  const others = peers.filter(
    ({ volume, restoredData }) => volume === "used" && restoredData !== fingerprint,
  );
  if (others.length === 0) return undefined;
  const names = others
    .map(({ name }) => name)
    .sort()
    .join(", ");
  const message = others.every(({ restoredData }) => restoredData !== undefined)
    ? `a different snapshot, or different flags, were used to restore ${names}; restore the same snapshot on all ` +
      `members, or empty the data directories and any --wal-dir of those that have the wrong one. ${keepData}`
    : `there is data of another cluster on ${names}; to join that cluster, empty ${dataDirectory}. ` +
      `${keepData}. To use the snapshot instead, stop all members and restore it on each`;
  return { reason: "other-cluster", message };
}

/** Explains why a restored member waits for its peers although it has data. */
export function asRestored({ reason, message }: Waiting, { name }: NodeOptions): Waiting {
  const lacksPeers = reason === "unreachable" || reason === "size-mismatch";
  const alone = lacksPeers ? `. To start without the others, set --force-new-cluster-on=${name}` : "";
  return { reason, message: `this member was restored from a snapshot: ${message}${alone}` };
}
