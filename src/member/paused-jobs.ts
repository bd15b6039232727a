/** Says which of a member's background jobs are not advancing, and why. */
import type { StorageParts } from "./assembly/storage";

export function pausedJobsOf({ housekeeping, encryption, scrub, logScrub }: StorageParts): string[] {
  const jobs = {
    compaction: housekeeping.compaction,
    defragmentation: housekeeping.defragmentation,
    "row conversion": housekeeping.conversion,
    "the removal of old data keys": encryption,
    "the scrub": scrub,
    "the repair of the Raft log": logScrub,
  };
  return Object.entries(jobs).flatMap(([name, { pauseReason }]) =>
    pauseReason === undefined ? [] : [`${name} is paused: ${pauseReason}`],
  );
}
