/** Decides whether the flags of one member contradict the replicated backup schedule. */
import { type Condition, failed, warning } from "../../base/domain/condition";
import type { ServerOptions } from "../../config/server-options";
import {
  type BackupSchedule,
  type Records,
  storedProgress,
  storedSchedule,
} from "../../state/backup-records";
import { objectionText } from "./flag-rules";

export type Flags = Partial<
  Pick<ServerOptions, "backupSchedule" | "restoreFrom" | "restoreFromFile" | "preventEmptyStart">
>;

/** The voting members that prevent this member's schedule or recipient flags from being stored in the cluster. */
export type Objectors = Readonly<Record<"schedule" | "recipients", readonly string[]>>;

const name = "backup-flags";
const setIt = "Set the flag to a scheduled destination, or remove it.";

/** Returns the first conflict that applies, or undefined if there is none. */
export function judgeFlags(records: Records, flags: Flags, objectors: Objectors): Condition | undefined {
  const { schedule } = storedSchedule(records) ?? {};
  if (schedule === undefined) return pendingFirstSchedule(flags, objectors);
  return (
    staleRestoreSource(flags, schedule, records) ??
    unguardedEmptyStart(flags, schedule) ??
    pendingChange(flags, objectors) ??
    overriddenOff(flags)
  );
}

/** Without a stored schedule, `--backup-schedule off` and recipient changes have no effect, so they are not reported. */
function pendingFirstSchedule(flags: Flags, objectors: Objectors): Condition | undefined {
  return flags.backupSchedule === "off" ? undefined : pendingChange(flags, { ...objectors, recipients: [] });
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

/** A flag that replaces a stored value is pending until all voters have it (`flag-rules.ts`). */
function pendingChange(
  { backupSchedule }: Flags,
  { schedule, recipients }: Objectors,
): Condition | undefined {
  const remedy = "Restart this member without the change, or all voting members with it.";
  if (schedule.length > 0) {
    const effect =
      backupSchedule === "off"
        ? "--backup-schedule off stops backups on this member only"
        : "The backup flags have not replaced the schedule";
    return warning(name, `${effect}, because ${objectionText(schedule)}.`, remedy);
  }
  if (recipients.length === 0) return undefined;
  const text = `--backup-recipient has not replaced the recipients, because ${objectionText(recipients)}.`;
  return warning(name, text, remedy);
}

function overriddenOff({ backupSchedule }: Flags): Condition | undefined {
  if (backupSchedule !== "off") return undefined;
  const text =
    "--backup-schedule off is overridden by a later schedule, but would pause backups after a recovery.";
  return warning(name, text, "Remove the flag.");
}
