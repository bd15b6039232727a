/**
 * When users leave a standby without its source, its passwords may be outdated. A promotion asks whether to keep them. A
 * snapshot or a restore keeps them, and prints a warning.
 */
import { hasOutdatedPasswords, type StandbyRecord } from "./record";

export const outdatedPasswordsWarning =
  "the standby may lack its source's latest passwords and revocations, so wherever its users take effect, earlier ones are valid again, and new users have no password; repeat recent password changes and revocations";

export function suspendsPasswords(record: StandbyRecord | undefined): boolean {
  return record?.role === "standby" && hasOutdatedPasswords(record.access);
}

/** etcd 3.4 does not report a changed password, so its standby cannot know whether the copied ones are current. */
export function missesPasswordChanges(record: StandbyRecord | undefined): boolean {
  return record?.role === "standby" && record.access?.hasUsers === true && record.access.revision === 0;
}

export function mayHaveOldPasswords(record: StandbyRecord | undefined): boolean {
  return suspendsPasswords(record) || missesPasswordChanges(record);
}

/** Whether the source may have replaced this user's password since it was copied. */
export function mayBeOldPassword(record: StandbyRecord | undefined, user: string): boolean {
  return mayHaveOldPasswords(record) && !record!.access!.verifiedUsers.includes(user);
}

/** For spreading into the facts about a snapshot or a restore. */
export function warningOf(isOutdated: boolean | undefined): { readonly warning?: string } {
  return isOutdated === true ? { warning: outdatedPasswordsWarning } : {};
}
