/**
 * Chooses the revision at which a store continues after a forced recovery, or after a restore of a file that may come
 * from a lost cluster. Clients have seen later revisions than the data has, and these must not be used again.
 */
import type { Revision } from "../../base/ids";

/** More revisions than any survivor or snapshot is expected to lack. */
export const raiseMin = 500_000_000;

/**
 * The raise grows by one for each millisecond since the data's last write, so that a second recovery from the same data
 * starts above the first. It never exceeds `bumpMin` of `backup/revision-bump.ts`. So `--restore-from` starts above it,
 * even if the recovered cluster is lost before its first backup.
 */
export function raisedRevision(revision: Revision, writtenAtMs: number | undefined, nowMs: number): Revision {
  const ageMs = Math.max(0, Math.floor(nowMs - (writtenAtMs ?? -Infinity)));
  return revision + raiseMin + Math.min(raiseMin, ageMs);
}
