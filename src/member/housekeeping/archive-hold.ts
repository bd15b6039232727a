/** Decides whether the Raft log keeps the entries that are not archived yet. */
import { type Records, storedSchedule } from "../../state/backup-records";

/** If the log reaches this size while a backup destination is failing, that destination's archive gets a gap. */
const heldLogBytesMax = 1024 ** 3;

/** Depends only on stored state, because the log can be truncated before a starting member runs its scheduler. */
export function holdsLogForArchive(records: Records, logBytes: number, isDiskShort: boolean): boolean {
  if (isDiskShort || logBytes >= heldLogBytesMax) return false;
  try {
    return (storedSchedule(records)?.schedule?.logInterval ?? "off") !== "off";
  } catch {
    // Nothing is archived under a schedule that cannot be read. The backup status reports it.
    return false;
  }
}
