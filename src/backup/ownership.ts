/**
 * Decides whether the backups of a series were written by this cluster. A copy of a data directory has the same series,
 * the same ids and the same log indexes. But from the moment of the copy, it has its own replicated record.
 */
import type { LogIndex } from "../base/ids";
import type { Backup } from "./manifest";
import { parseFileName } from "../destination/destination";
import type { Claims, Progress } from "../state/backup-records";

/** Older claims are summarized by their log index. The destination was searched for foreign files after each. */
const claimsMax = 20;

/**
 * The claims of a series. Releases before 0.3.0 record only their newest backup, so that one and the backups before it
 * are adopted.
 */
export function claimsOf({ claims, newest }: Progress, present: readonly Backup[]): Claims {
  const { recent = [], olderUpToIndex = -1 } = claims ?? {};
  if (newest === undefined || recent.some(({ name }) => name === newest.name))
    return { recent, olderUpToIndex };
  const adopted = present.filter(
    ({ revision, takenAtMs }) =>
      revision < newest.revision || (revision === newest.revision && takenAtMs <= newest.takenAtMs),
  );
  return { recent, olderUpToIndex: Math.max(olderUpToIndex, ...adopted.map((one) => one.appliedIndex)) };
}

export function withClaim({ recent, olderUpToIndex }: Claims, claim: Claims["recent"][number]): Claims {
  const all = [...recent, claim];
  const dropped = all.splice(0, all.length - claimsMax);
  return { recent: all, olderUpToIndex: Math.max(olderUpToIndex, ...dropped.map((one) => one.appliedIndex)) };
}

/** Whether a snapshot without a manifest, or the reverse, is left over from this cluster's work. */
export function isOwnLeftover(file: string, { recent }: Claims): boolean {
  const name = parseFileName(file)?.name ?? "";
  // Names start with the time. A running upload of another cluster is not older than all recent claims.
  return (
    recent.some((one) => one.name === name) || (recent.length > 0 && recent.every((one) => name < one.name))
  );
}

/** Says why this cluster must not continue a series. Undefined if it may. */
export function whyNotOwn(
  progress: Progress,
  present: readonly Backup[],
  appliedIndex: LogIndex,
  forcedAtIndex: LogIndex = -1,
): string | undefined {
  const { recent, olderUpToIndex } = claimsOf(progress, present);
  const usedAtIndex =
    progress.beganAtIndex ?? Math.max(0, olderUpToIndex, ...recent.map((one) => one.appliedIndex));
  if (usedAtIndex <= forcedAtIndex && forcedAtIndex <= appliedIndex)
    return "this member was started with --force-new-cluster";
  const foreign = present.find(
    (backup) =>
      backup.appliedIndex > appliedIndex ||
      (backup.appliedIndex > olderUpToIndex && !recent.some(({ name }) => name === backup.name)),
  );
  return foreign && notWrittenHere(`${foreign.name}.db`);
}

export function notWrittenHere(file: string): string {
  return `this cluster did not write ${file}; a copy of it may be using the same destination`;
}
