/** Keeps a file from turning encryption off, or from returning to a replaced recipient, whose key may have leaked. */
import { hasMissed } from "../../../backup/last-recipients";
import {
  backupScheduleKind,
  checksumsOf,
  replacedOf,
  scheduleName,
  storedSchedule,
} from "../../../state/backup-records";
import type { Plan } from "../section";

export function weakensEncryption(listed: readonly string[], { member: { state } }: Plan): boolean {
  const stored = storedSchedule(state.namedRecords) ?? { setAtMs: 0 };
  // After a recovery to an earlier point, the last backup shows how the recipients changed later.
  const last = state.lineage?.lastRecipients;
  const { recipients = [] } = last !== undefined && hasMissed(stored, last) ? last : stored;
  if (recipients.length === 0) return false;
  const replaced = replacedOf({ recipients }, stored.replacedRecipients, last?.replacedRecipients);
  return listed.length === 0 || checksumsOf(listed).some((one) => replaced.includes(one));
}

/**
 * Release 0.5.0 did not record replaced recipients. So the recipients in a file that it applied count as replaced,
 * unless they are in use.
 */
export function planUntrackedRecipients(listed: readonly string[] | undefined, plan: Plan): void {
  const stored = storedSchedule(plan.member.state.namedRecords);
  // The first change only enabled encryption, so it replaced no recipient.
  if (stored === undefined || (stored.recipientChanges ?? 0) - (stored.trackedChanges ?? 0) < 2) return;
  const replacedRecipients = replacedOf(stored, checksumsOf(listed), stored.replacedRecipients);
  plan.record(backupScheduleKind, scheduleName, { ...stored, replacedRecipients });
}
