/** Computes the records that a change of the backup schedule writes. */
import {
  backupProgressKind,
  changedSchedule,
  type Progress,
  type Records,
  type StoredSchedule,
  storedSchedule,
} from "../../state/backup-records";
import type { NamedRecord } from "../../state/database/named-records";

interface ScheduleWrites {
  readonly stored: StoredSchedule;
  /**
   * The new progress of destinations that return to the schedule, with the version to replace. Such a destination
   * continues its series. But nothing has checked it meanwhile, and its folder may be on another file system now. So it
   * starts with a backup, like a new one.
   */
  readonly restarts: readonly NamedRecord<Progress>[];
}

export function scheduleWrites(
  records: Records,
  change: Partial<StoredSchedule>,
  nowMs: number,
): ScheduleWrites {
  const before = storedSchedule(records);
  const stored = changedSchedule(before, change, nowMs);
  const added = (stored.schedule?.to ?? []).filter((to) => !before?.schedule?.to.includes(to));
  const restarts = added.flatMap((to) => {
    const record = records.get(backupProgressKind, to);
    if (record?.value.claims === undefined) return [];
    const { series, beganAtIndex, ancestors, claims, standing, directories, machines } = record.value;
    const kept = { series, beganAtIndex, ancestors, claims, standing, directories, machines };
    return [{ ...record, value: { ...kept, beganAtMs: nowMs } }];
  });
  return { stored, restarts };
}
