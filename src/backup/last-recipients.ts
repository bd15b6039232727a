/** A state from the past has the recipients of its time. The last backup of its cluster shows how they changed later. */
import { changedSchedule, checksumsOf, replacedOf, type StoredSchedule } from "../state/backup-records";
import type { Ancestor, LastRecipients } from "../state/lineage";
import type { Catalog } from "./catalog";
import type { Backup } from "./manifest";

/** Returns the checksums of the current and replaced recipients listed in the manifests. */
export const recipientsIn = (backups: readonly Backup[]): number[] =>
  backups.flatMap((one) => checksumsOf(one.encryption?.recipients).concat(one.replacedRecipients ?? []));

/** Undefined if the nearest ancestor's last backup is not encrypted, so that no file can turn encryption off. */
export function lastRecipientsIn(
  backups: readonly Backup[],
  ancestors: readonly Ancestor[],
): LastRecipients | undefined {
  const ordered = backups.toSorted((a, b) => b.appliedIndex - a.appliedIndex);
  const [last, ...older] = ancestors.flatMap(({ series }) => ordered.filter((one) => one.series === series));
  if (last?.encryption?.recipients[0] === undefined) return undefined;
  const { encryption, recipientChanges = 1, takenAtMs } = last;
  // Include the last backup's recipients: a flag or setup file may override them before they are stored.
  const replacedRecipients = replacedOf({}, recipientsIn([last, ...older]));
  return { recipients: encryption.recipients, recipientChanges, takenAtMs, replacedRecipients };
}

export async function lastRecipientsAt(catalog: Catalog, series: string) {
  return lastRecipientsIn((await catalog.filesOf(series)).backups, [{ series }]);
}

/** Recipients that were set after that backup, such as by a flag of the restored cluster, take precedence. */
export function hasMissed(stored: StoredSchedule, last: LastRecipients): boolean {
  const { recipients = [], recipientChanges = 0, recipientsAtMs = stored.setAtMs } = stored;
  // Release 0.5.0 records only when the schedule was set, which may not have involved recipients.
  const isOlder = stored.recipients === undefined || recipientsAtMs < last.takenAtMs;
  const isLater = last.recipientChanges > recipientChanges && isOlder;
  return isLater && last.recipients.join() !== recipients.join();
}

/** With their count, the recipients are inherited only once, whatever the clocks say. */
export function inheriting(stored: StoredSchedule, last: LastRecipients, nowMs: number): StoredSchedule {
  const { recipients, recipientChanges } = last;
  return { ...changedSchedule(stored, { recipients }, nowMs), recipientChanges };
}
