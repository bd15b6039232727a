/** Adds the recipients that manifests name to those that a setup file must not set again. */
import { thisMember } from "../../api/caller";
import type { MemberWith } from "../../member/member";
import { changeRecord } from "../../member/requests/change-record";
import {
  backupScheduleKind as kind,
  type Checksums,
  replacedOf,
  scheduleName,
} from "../../state/backup-records";

/** A failure must not stop a backup, and the next check tries again. */
export async function rememberReplaced(
  member: MemberWith<"requests" | "state" | "time">,
  found: Checksums,
): Promise<void> {
  const { value: stored, version } = member.state.namedRecords.get(kind, scheduleName)!;
  const value = { ...stored, replacedRecipients: replacedOf(stored, stored.replacedRecipients, found) };
  if (value.replacedRecipients.every((one) => stored.replacedRecipients?.includes(one))) return;
  await changeRecord(member, { kind, name: scheduleName, value }, thisMember, version).catch(() => {});
}
