import { plural } from "../../base/text/format";

/**
 * What a restore does with keys that did not exist at the restore point. The default differs between the kinds of restore,
 * so every preview, in the terminal and in the console, states it with this sentence.
 */
export function newerKeysText(areKept: boolean): string {
  return `Keys created after the restore point will be ${areKept ? "kept" : "deleted"}.`;
}

/** Replaces {@link newerKeysText} in the preview that undoes a restore of keys. */
export const undoScopeText =
  "Only the restore's own writes are reverted. Keys that other clients wrote during or after it are not changed.";

export const lostSafeguardsText =
  "Moments and pending rollbacks are permanently deleted, even if you undo the restore.";

/** Completes the message "Skipped ...". */
export const skippedLocksText = (count: number): string =>
  `${plural(count, "key")} that may belong to a lock or an election`;

export const keptLocksText =
  "Locks and elections keep their current holders, and keys that were created with a lease since are kept.";

/** The `source` of an undo. It also shows which restore was undone. */
export const previousStateText = (revision: number): string =>
  `the store at revision ${revision}, before a restore`;
