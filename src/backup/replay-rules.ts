/**
 * Decides where the replay of an archived log ends, and whether it has reproduced the cluster's history. A restore must
 * fail rather than produce a state that the cluster never had. `log-replay.ts` applies these rules.
 */
import type { LogIndex, Revision } from "../base/ids";
import type { RestorePlan } from "./restore-plan";
import type { ArchivedEntry } from "./segment";

type Target = Pick<RestorePlan, "point" | "untilIndex">;

/** The time at which `time-cut.ts` must end the replay, if any. A log index is exact, so it takes precedence. */
export function cutTimeMs({ point, untilIndex = Infinity }: Target): number | undefined {
  return untilIndex === Infinity ? point.timeMs : undefined;
}

export interface ReplayPosition {
  /** The last entry that the replay has read, or that the backup contains. */
  readonly readIndex: LogIndex;
  readonly revision: Revision;
}

/** Decides what to do with the archived entry at `index`. */
export function entryAction(
  index: LogIndex,
  position: ReplayPosition,
  { point, untilIndex = Infinity }: Target,
): "skip" | "stop" | "replay" {
  // A segment may overlap the backup or the previous segment, and no entry may be applied twice.
  if (index <= position.readIndex) return "skip";
  if (index > untilIndex) return "stop";
  // A restore to a revision ends with the entry that created it, even if later entries leave the revision unchanged.
  if (point.revision !== undefined && position.revision >= point.revision) return "stop";
  return "replay";
}

/** Segments of successive leaders may overlap. They differ there only if one is from a copy of the cluster. */
export function overlapAgrees(
  previous: readonly ArchivedEntry[],
  entries: readonly ArchivedEntry[],
): boolean {
  const firstIndex = previous[0]?.index ?? 0;
  return entries.every(({ index, term, data }) => {
    const other = previous[index - firstIndex];
    return other === undefined || (other.term === term && Buffer.compare(other.data, data) === 0);
  });
}

/** The state of a store after a log entry. */
export interface StateSummary {
  readonly appliedIndex: LogIndex;
  /** A segment has 0 here if the leader did not know the revision. */
  readonly revision: Revision;
  /** A checksum of the applied entries and their outcomes (`state/digest.ts`). Not every segment records one. */
  readonly digest: string | undefined;
}

export type SegmentVerdict =
  /** No mismatch was found, but the digests could not be compared. The replay continues. */
  | "unconfirmed"
  /** The segment does not belong to this backup. The restore fails. */
  | "other-revision"
  /** The entries had a different effect than in the cluster. The replayed state must be discarded. */
  | "other-digest"
  | "confirmed";

/** Compares the replayed state with the state that the leader recorded at the end of a segment. */
export function judgeSegmentEnd(recorded: StateSummary, replayed: StateSummary): SegmentVerdict {
  // The states are comparable only after the same entry, and a point-in-time restore may stop within a segment.
  if (replayed.appliedIndex !== recorded.appliedIndex) return "unconfirmed";
  if (recorded.revision !== 0 && recorded.revision !== replayed.revision) return "other-revision";
  if (recorded.digest === undefined) return "unconfirmed";
  return recorded.digest === replayed.digest ? "confirmed" : "other-digest";
}
