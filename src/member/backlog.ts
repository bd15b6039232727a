/** Tells the entries that a member applies as they are committed from those that it only catches up on. */
import type { LogIndex } from "../base/ids";
import type { BriefStatus } from "../consensus/options";

/**
 * Whether the entries from `index` on are current, so that their effects may be reported as events of the present. The
 * other entries are the backlog: they were on disk when the member started, or reached it only after they were
 * committed or their term had ended.
 */
export function isCurrent(index: LogIndex, { backlogEnd }: Pick<BriefStatus, "backlogEnd">): boolean {
  return index > backlogEnd;
}
