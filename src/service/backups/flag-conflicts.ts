/** Decides whether the flags of one member contradict the replicated backup schedule. */
import { type Condition, failed, warning } from "../../base/domain/condition";
import type { ServerOptions } from "../../config/server-options";
import {
  type BackupSchedule,
  type Records,
  storedProgress,
  storedSchedule,
} from "../../state/backup-records";

export type Flags = Partial<Pick<ServerOptions, "restoreFrom" | "restoreFromFile" | "preventEmptyStart">>;

const name = "backup-flags";
const setIt = "Set the flag to a scheduled destination, or remove it.";

/** Returns the first conflict that applies, or undefined if there is none. */
export function judgeFlags(records: Records, flags: Flags): Condition | undefined {
  const { schedule } = storedSchedule(records) ?? {};
  return schedule && (staleRestoreSource(flags, schedule, records) ?? unguardedEmptyStart(flags, schedule));
}

function staleRestoreSource(flags: Flags, schedule: BackupSchedule, records: Records): Condition | undefined {
  const source = flags.restoreFrom?.destination;
  if (source === undefined || schedule.to.includes(source)) return undefined;
  const flag = flags.restoreFromFile === undefined ? "--restore-from" : "--restore-from-file";
  // If this cluster has never written to the source, it may be intentionally seeded from another cluster's backups.
  const report = storedProgress(records, source) === undefined ? warning : failed;
  return report(
    name,
    `${flag} names no current backup destination, so a recovery would restore stale data.`,
    setIt,
  );
}

function unguardedEmptyStart(
  { restoreFrom, preventEmptyStart: guarded = [] }: Flags,
  schedule: BackupSchedule,
): Condition | undefined {
  // A member with --restore-from restores a backup instead of starting empty.
  if (restoreFrom !== undefined) return undefined;
  if (guarded.length === 0 || guarded.some((one) => schedule.to.includes(one))) return undefined;
  const text =
    "--prevent-empty-start names no current backup destination, so members may start empty after a total loss.";
  return warning(name, text, "Set the flag to a scheduled destination.");
}
