/** Reports the state of the background jobs that maintain a member's storage. */
import { type Conditions, verified, warning } from "../base/domain/condition";
import type { StorageParts } from "./assembly/storage";

export function addJobConditions(conditions: Conditions, parts: StorageParts): void {
  const { housekeeping, encryption, scrub, logScrub, indexSaver } = parts;
  for (const job of [scrub, logScrub, indexSaver]) conditions.add(() => job.condition());
  const pausable = [
    ["checkpoints", "Checkpointing", housekeeping.checkpoints],
    ["compaction-sweep", "Compaction", housekeeping.compaction],
    ["defragmentation", "Defragmentation", housekeeping.defragmentation],
    ["row-conversion", "Row conversion", housekeeping.conversion],
    ["key-removal", "The removal of old data keys", encryption],
  ] as const;
  // A backup or a long read pauses these jobs in a healthy cluster too, so a pause is only a warning.
  for (const [name, title, job] of pausable)
    conditions.add(() =>
      job.pauseReason === undefined
        ? verified(name, `${title} is not blocked.`)
        : warning(name, `${title} is paused: ${job.pauseReason}.`),
    );
  // The text names no moment, because not every user may see them all.
  conditions.add(() =>
    housekeeping.compaction.droppedMoments.length === 0
      ? undefined
      : warning(
          "compaction-sweep",
          "A moment was dropped because moments exceeded 10% of the database quota.",
          "Find it with keelson moment list, and delete it. Use a backup to restore its keys.",
        ),
  );
  conditions.add(() => {
    const [name, job] = ["auto-compaction", housekeeping.autoCompaction] as const;
    if (job?.isLeader() !== true) return undefined;
    return job.pauseReason === undefined
      ? verified(name, "Automatic compaction is not blocked.")
      : warning(name, `The last automatic compaction was rejected: ${job.pauseReason}.`);
  });
}
