/** Reports flags that contradict the backup schedule. It can change at any time, and they matter only in a disaster. */
import { readFile } from "node:fs/promises";
import { type Condition, failed, warning } from "../../base/domain/condition";
import { parseRestoreFile } from "../../config/restore-settings";
import type { ServerOptions } from "../../config/server-options";
import type { MemberWith } from "../../member/member";
import { type Records, storedProgress, storedSchedule } from "../../state/backup-records";
import { objectionText } from "./flag-rules";

export type Flags = Partial<
  Pick<ServerOptions, "backupSchedule" | "restoreFrom" | "restoreFromFile" | "preventEmptyStart">
>;

/** The voters that keep each flag of this member from being stored. */
type Objectors = Readonly<Record<"schedule" | "recipients", readonly string[]>>;

const name = "backup-flags";
const setIt = "Set the flag to a scheduled destination, or remove it.";
const rereadMs = 5_000;

export async function watchBackupFlags(
  member: MemberWith<"conditions" | "state">,
  flags: Flags,
  objectors: () => Objectors,
): Promise<void> {
  let { restoreFrom } = flags;
  member.conditions.add(() => judgeFlags(member.state.namedRecords, { ...flags, restoreFrom }, objectors()));
  for (; flags.restoreFromFile !== undefined && !member.stopping; await member.pause(rereadMs)) {
    // An unusable file restores nothing.
    restoreFrom = await readFile(flags.restoreFromFile, "utf8")
      .then(parseRestoreFile)
      .catch(() => undefined);
  }
}

function judgeFlags(records: Records, flags: Flags, objectors: Objectors): Condition | undefined {
  const { schedule, isOffInDoubt } = storedSchedule(records) ?? {};
  if (schedule === undefined) {
    const text = "--backup-schedule off has stopped the backups, because the data was copied or restored.";
    const remedy = "Unless this is a test cluster, remove the flag and set the schedule again.";
    if (isOffInDoubt) return failed(name, text, remedy);
    // A pending `off` changes nothing while there is no schedule.
    return flags.backupSchedule === "off" ? undefined : judgePending(flags, { ...objectors, recipients: [] });
  }
  const source = flags.restoreFrom?.destination;
  if (source !== undefined && !schedule.to.includes(source)) {
    const flag = flags.restoreFromFile === undefined ? "--restore-from" : "--restore-from-file";
    // A cluster that has never written there may be seeded from another one on purpose.
    const report = storedProgress(records, source) === undefined ? warning : failed;
    const text = `${flag} names no current backup destination, so a recovery would restore stale data.`;
    return report(name, text, setIt);
  }
  const { preventEmptyStart: guarded = [] } = flags;
  const unguarded = "names no current backup destination, so members may start empty after a total loss.";
  if (source === undefined && guarded.length > 0 && !guarded.some((one) => schedule.to.includes(one)))
    return warning(name, `--prevent-empty-start ${unguarded}`, "Set the flag to a scheduled destination.");
  const pending = judgePending(flags, objectors);
  if (pending !== undefined || flags.backupSchedule !== "off") return pending;
  const text =
    "--backup-schedule off is overridden by a later schedule, but would stop backups after a recovery.";
  return warning(name, text, "Remove the flag.");
}

function judgePending({ backupSchedule }: Flags, { schedule, recipients }: Objectors): Condition | undefined {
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
